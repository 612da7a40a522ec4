//! Keeps the topics that this node has denied, until the other nodes have them from its reports.

use std::sync::Arc;

use parking_lot::Mutex;
use portcullis_model::auth::{
    Access, Credentials, DeniedTopic, Permission, PermissionSource, Timestamp, TopicDenial, TopicRows, without_token,
    without_tokens_in,
};
use portcullis_model::text::first_chars;

use super::log::{LoggedNames, LoginLog, MAX_REPORTED_CHARS, MAX_TOPIC_CHARS, REPORTED_FOR, own_client_id};
use crate::permissions::{Client, Source};

const MAX_REPORTED_TOPICS: usize = 100;

/// The topics have their own lock and their own limit, so that they neither delay logins nor displace their denials.
pub(super) struct TopicLog(Mutex<TopicRows<TopicDenial>>);

impl TopicLog {
    pub(super) fn new() -> Self {
        Self(Mutex::new(TopicRows::new(MAX_REPORTED_TOPICS)))
    }

    pub(super) fn add(&self, denied: DeniedTopic, now: Timestamp) {
        let key = denied.key();
        let denied = Arc::new(denied);
        let mut rows = self.0.lock();
        if let Some(row) = rows.touch(key, now) {
            row.denied = denied;
            row.last_at = now;
            row.count += 1;
            return;
        }
        let row = TopicDenial {
            denied,
            first_at: now,
            last_at: now,
            count: 1,
        };
        rows.insert(key, now, row);
    }

    pub(super) fn report(&self, now: Timestamp) -> Vec<TopicDenial> {
        let mut rows = self.0.lock();
        rows.drop_older(REPORTED_FOR, now);
        rows.values().cloned().collect()
    }
}

impl LoginLog {
    /// Describes a denial. `clients` are all clients that the question can be about.
    pub(super) fn denied_topic(
        &self,
        sent: &Credentials,
        clients: &[Client],
        access: &Access,
        permission: &Permission,
    ) -> DeniedTopic {
        let mut denied = DeniedTopic {
            chain: String::new(),
            namespace: String::new(),
            username: self.short_name(&sent.username),
            client_id: self.short_name(&sent.client_id),
            has_own_client_id: !own_client_id(sent).is_empty() && self.names != LoggedNames::Off,
            peer_host: first_chars(&sent.peer_host, MAX_REPORTED_CHARS),
            authenticator: String::new(),
            user_id: String::new(),
            action: access.action,
            topic: self.short_text(&access.topic, sent),
            qos: access.qos,
            retain: access.retain,
            can_be_checked: false,
            origin: permission.origin(),
            rule: String::new(),
        };
        if let Some(rule) = &permission.rule {
            denied.rule = self.short_text(&rule.to_string(), sent);
        }
        if permission.source == PermissionSource::NameRule {
            denied.origin.name = self.short_name(&permission.source_name);
        }
        denied.can_be_checked = denied.username == sent.username
            && denied.client_id == sent.client_id
            && denied.topic == access.topic
            && !access.is_free_form;
        self.add_identity(&mut denied, clients, sent);
        denied
    }

    fn add_identity(&self, denied: &mut DeniedTopic, clients: &[Client], sent: &Credentials) {
        let Some(client) = clients.first() else { return };
        denied.chain.clone_from(&client.chain);
        // A tenant must not see a denial that can be that of another tenant's client.
        if clients.iter().any(|other| other.namespace != client.namespace) {
            return;
        }
        denied.namespace = first_chars(&client.namespace, MAX_REPORTED_CHARS);
        denied.authenticator.clone_from(&client.authenticator);
        if let Source::User { user_id, .. } = &client.source
            && self.short_name(user_id) == *user_id
        {
            denied.user_id.clone_from(user_id);
        }
        // The client of a certificate or a token need not send a name, or can send another.
        if denied.username.is_empty() || clients.len() == 1 && client.has_alias(sent) {
            denied.username = self.short_name(&client.subject);
        }
    }

    fn short_name(&self, name: &str) -> String {
        first_chars(&self.name(name), MAX_REPORTED_CHARS)
    }

    /// A topic or a rule for the log and the list. It often contains the names of a client, and its user name can be a token.
    pub(super) fn short_text(&self, text: &str, sent: &Credentials) -> String {
        if self.names != LoggedNames::Plain {
            return String::new();
        }
        let shown_name = without_token(&sent.username);
        let text = if shown_name == sent.username {
            text.to_owned()
        } else {
            text.replace(&sent.username, shown_name)
        };
        first_chars(&without_tokens_in(&text), MAX_TOPIC_CHARS)
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Action, ClientRules};

    use super::*;

    fn denied(names: LoggedNames, username: &str, client_id: &str, topic: &str) -> DeniedTopic {
        let sent = Credentials {
            username: username.into(),
            client_id: client_id.into(),
            ..Credentials::default()
        };
        let rules = ClientRules {
            own: vec!["deny all ann/#".parse().unwrap()],
            ..ClientRules::default()
        };
        let access = Access::new(Action::Publish, topic);
        LoginLog::new(names, 0, &[7; 32]).denied_topic(&sent, &[], &access, &rules.decide(&access, sent.names()))
    }

    fn plain(username: &str, client_id: &str, topic: &str) -> DeniedTopic {
        denied(LoggedNames::Plain, username, client_id, topic)
    }

    #[test]
    fn repeats_are_one_row_also_with_invented_client_ids() {
        let log = TopicLog::new();
        for number in 0..3 {
            let invented = format!("auto-0A1B2C3D-0000-1111-2222-{number:012}");
            log.add(plain("ann", &invented, "a"), Timestamp(1));
            log.add(plain("ann", &format!("auto-{number}"), "a"), Timestamp(1));
        }
        let mut counts: Vec<_> = log.report(Timestamp(2)).iter().map(|row| row.count).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 1, 1, 3]);
        assert_eq!(log.report(Timestamp(1).plus(REPORTED_FOR)), []);
    }

    #[test]
    fn a_noisy_client_user_or_tenant_displaces_only_its_own_rows() {
        let rows_after = |noise: fn(&str) -> DeniedTopic| {
            let log = TopicLog::new();
            log.add(plain("ann", "quiet", "early"), Timestamp(0));
            for number in 1..500 {
                log.add(noise(&number.to_string()), Timestamp(number));
            }
            log.add(plain("ann", "quiet", "late"), Timestamp(500));
            let rows = log.report(Timestamp(500));
            assert_eq!(rows.iter().filter(|row| row.denied.client_id == "quiet").count(), 2);
            assert!(rows.iter().any(|row| row.last_at == Timestamp(499)));
            rows.len()
        };
        assert_eq!(rows_after(|topic| plain("ann", "noisy", topic)), 22);
        assert_eq!(rows_after(|id| plain("bob", id, "a")), MAX_REPORTED_TOPICS);
        let of_tenant = |name: &str| DeniedTopic {
            namespace: "acme".into(),
            ..plain(name, name, "a")
        };
        assert_eq!(rows_after(of_tenant), MAX_REPORTED_TOPICS);
    }

    #[test]
    fn texts_are_cut_and_hidden_as_in_the_log() {
        let whole = plain("ann", "c1", "ann/1");
        assert!(whole.can_be_checked);
        assert_eq!(whole.rule, "deny all ann/#");

        let long = "ä".repeat(1000);
        let cut = plain(&long, &long, &long);
        assert!(!cut.can_be_checked);
        assert_eq!(
            [cut.username, cut.client_id, cut.topic].map(|text| text.chars().count()),
            [128, 128, 256]
        );
        assert_eq!(plain("eyJ.a.b", "c1", "users/eyJ.a.b").topic, "users/(a token)");
        for names in [LoggedNames::Hashed, LoggedNames::Off] {
            let hidden = format!("{:?}", denied(names, "ann", "ann", "ann/1"));
            assert!(!hidden.contains("ann"), "{hidden}");
        }
    }
}
