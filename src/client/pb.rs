//! The generated gRPC code.

use portcullis_model::auth::{AclRule, Timestamp};

/// The public API.
pub mod v1 {
    #![allow(
        clippy::all,
        clippy::pedantic,
        clippy::restriction,
        unreachable_pub,
        missing_debug_implementations
    )]
    tonic::include_proto!("portcullis.v1");
    include!(concat!(env!("OUT_DIR"), "/portcullis.v1.serde.rs"));
}

pub mod peer {
    /// The only version. The module stands below [`super::v1`] as in the protos, because generated code refers to it by a relative path.
    pub mod v1 {
        #![allow(
            clippy::all,
            clippy::pedantic,
            clippy::restriction,
            unreachable_pub,
            missing_debug_implementations
        )]
        tonic::include_proto!("portcullis.peer.v1");
    }
}

/// The descriptors of all services, for reflection and for tests that go through all methods.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

pub fn timestamp(Timestamp(millis): Timestamp) -> pbjson_types::Timestamp {
    pbjson_types::Timestamp {
        seconds: i64::try_from(millis / 1000).unwrap_or(i64::MAX),
        nanos: i32::try_from(millis % 1000 * 1_000_000).unwrap_or(0),
    }
}

/// The opposite of [`timestamp`]. Times before 1970 become zero.
pub fn millis(time: pbjson_types::Timestamp) -> Timestamp {
    let millis = time
        .seconds
        .saturating_mul(1000)
        .saturating_add(i64::from(time.nanos) / 1_000_000);
    Timestamp(u64::try_from(millis).unwrap_or(0))
}

impl v1::AuditEvent {
    pub fn at(&self) -> Timestamp {
        self.time.map(millis).unwrap_or_default()
    }
}

impl v1::AuditFilter {
    pub fn matches(&self, event: &v1::AuditEvent) -> bool {
        let is_among = |wanted: &String, values: &[&String]| wanted.is_empty() || values.contains(&wanted);
        self.since.is_none_or(|since| millis(since) <= event.at())
            && self.until.is_none_or(|until| event.at() <= millis(until))
            && is_among(&self.actor, &[&event.actor, &event.key_id])
            && self.matches_object(event)
            && is_among(&self.outcome, &[&event.outcome])
            && is_among(&self.method, &[&event.method])
            && (self.routine || !event.routine)
    }

    fn matches_object(&self, event: &v1::AuditEvent) -> bool {
        let wanted = &self.object;
        wanted.is_empty()
            || [&event.chain, &event.authenticator, &event.name].contains(&wanted)
            || event.objects.contains(wanted)
            || event.authenticator.split('/').any(|part| part == wanted)
    }

    pub fn max_events(&self) -> usize {
        const DEFAULT_EVENTS: usize = 100;
        const MAX_EVENTS: u32 = 1000;
        match self.limit {
            0 => DEFAULT_EVENTS,
            limit => limit.min(MAX_EVENTS) as usize,
        }
    }
}

impl From<AclRule> for v1::AclRule {
    fn from(rule: AclRule) -> Self {
        Self {
            permission: rule.permission.to_string(),
            action: rule.action.to_string(),
            topic: rule.topic,
            qos: rule.qos,
            retain: rule.retain,
        }
    }
}

impl From<v1::AclRule> for AclRule {
    fn from(rule: v1::AclRule) -> Self {
        Self {
            permission: rule.permission.as_str().into(),
            action: rule.action.as_str().into(),
            topic: rule.topic,
            qos: rule.qos,
            retain: rule.retain,
        }
    }
}

impl v1::Finding {
    pub fn ok(check: &str, about: &str, found: impl Into<String>) -> Self {
        Self::new(v1::finding::Severity::Ok, check, about, found, "")
    }

    pub fn new(
        severity: v1::finding::Severity,
        check: &str,
        about: &str,
        found: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            severity: severity.into(),
            check: check.to_owned(),
            about: about.to_owned(),
            found: found.into(),
            advice: advice.into(),
        }
    }
}
