//! Asks the rule sources of a client in their order, and only as far as a decision needs them.

use std::sync::Arc;
use std::time::Duration;

use crate::auth::{
    Access, ClientRules, Clock, ConnectionValue, ConnectionValues, Credentials, LoginResult, NAMESPACE_ATTRIBUTE,
    Patience, Permission, PermissionSource, Placeholders, ProviderError, Reason, RequestedNamespace, RuleStage,
    SourceAnswer, SourceLink, SourcePlace, SourcePurpose, SourceReply, SourceRequest, SourceRule,
};

/// One source among the rules of a client.
#[derive(Clone, Debug)]
pub struct SourceStep {
    pub link: Arc<SourceLink>,
    /// The value of `${username}` in the lookup and in the rules that it returns.
    pub username: String,
    /// Until the source is asked, this is [`SourceReply::NeedsTopic`].
    pub reply: Result<SourceReply, ProviderError>,
}

/// What all questions of one request have in common.
#[derive(Clone, Copy)]
pub struct SourceCall<'a> {
    /// What the broker has sent about the client.
    pub sent: &'a Credentials,
    pub patience: Patience,
    pub clock: &'a dyn Clock,
}

impl SourceStep {
    pub fn new(link: &Arc<SourceLink>, username: &str) -> Self {
        Self {
            link: Arc::clone(link),
            username: username.to_owned(),
            reply: Ok(SourceReply::NeedsTopic),
        }
    }

    /// `None` if the source has failed, or was not asked.
    pub(in crate::auth) const fn answer(&self) -> Option<&SourceAnswer> {
        match &self.reply {
            Ok(SourceReply::ForClient { answer, .. } | SourceReply::ForTopic(answer)) => Some(answer),
            Ok(SourceReply::NeedsTopic) | Err(_) => None,
        }
    }

    pub(in crate::auth) fn rules(&self) -> &[SourceRule] {
        self.answer().map(SourceAnswer::rules).unwrap_or_default()
    }

    /// Whether no access gets past this source.
    pub(in crate::auth) fn is_last(&self) -> bool {
        self.answer().is_none_or(|answer| answer.allows_rest().is_some())
    }

    pub(in crate::auth) fn placeholders<'a>(&'a self, mut values: Placeholders<'a>) -> Placeholders<'a> {
        values.names.username = &self.username;
        values
    }

    /// Returns `None` if the later rules decide.
    pub(in crate::auth) fn decide(&self, access: &Access, values: Placeholders<'_>) -> Option<Permission> {
        let values = self.placeholders(values);
        let found = self.rules().iter().find(|one| one.rule.matches(access, values));
        let mut permission = match (found, self.answer()) {
            (Some(found), _) => Permission {
                source_row: found.row,
                ..Permission::by_rule(&found.rule, PermissionSource::RuleSource)
            },
            (None, Some(answer)) => Permission::new(answer.allows_rest()?, PermissionSource::RuleSource),
            (None, None) => self.undecided(),
        };
        permission.source_name.clone_from(&self.link.id);
        Some(permission)
    }

    /// The source could have denied, so no later rule may allow.
    fn undecided(&self) -> Permission {
        let mut permission = Permission::new(false, PermissionSource::RuleSource);
        permission.denial = Some(Reason::BackendUnavailable);
        if let Err(error) = &self.reply {
            permission.denial = Some(error.reason);
            permission.detail.clone_from(&error.detail);
        }
        permission
    }

    /// A source that needs an unknown value has failed, because it could have denied with the real one.
    async fn ask(&mut self, mut request: SourceRequest, connection: &ConnectionValues) {
        if let Some(unknown) = self.link.reads.iter().find(|value| connection.get(**value).is_none()) {
            let why = format!(
                "the source reads `{}`, which is unknown until the client logs in again",
                unknown.variable()
            );
            self.reply = Err(ProviderError::new(Reason::BackendBadResponse, why));
            return;
        }
        request.client.username.clone_from(&self.username);
        self.reply = self.link.provider.ask_for_rules(request).await;
    }
}

impl ClientRules {
    /// Gets the answers that [`Self::decide`] needs for this access.
    pub async fn ask_sources(&mut self, access: &Access, call: SourceCall<'_>) {
        let mut steps = std::mem::take(&mut self.sources);
        for step in &mut steps {
            if matches!(step.reply, Ok(SourceReply::ForTopic(_))) {
                step.reply = Ok(SourceReply::NeedsTopic);
            }
        }
        if !steps.is_empty() && self.decide_at_once(access, call.sent.names()).is_none() {
            self.ask_until_decided(&mut steps, access, call).await;
        }
        self.sources = steps;
    }

    async fn ask_until_decided(&self, steps: &mut [SourceStep], access: &Access, call: SourceCall<'_>) {
        let names = call.sent.names();
        for stage in RuleStage::all(steps) {
            let permission = match stage {
                RuleStage::RuleSets => self.decide_by_rule_sets(access, names),
                RuleStage::Chain if steps.last().is_some_and(|step| step.link.place != SourcePlace::Last) => return,
                RuleStage::Chain => self.decide_by_chain(access, names),
                RuleStage::Source(index) => {
                    let Some(step) = steps.get_mut(index) else { continue };
                    self.ask_source(step, access, call).await
                }
            };
            if permission.is_some() {
                return;
            }
        }
    }

    async fn ask_source(&self, step: &mut SourceStep, access: &Access, call: SourceCall<'_>) -> Option<Permission> {
        let started = call.clock.instant();
        if step.reply == Ok(SourceReply::NeedsTopic) {
            let mut request = self.request(SourcePurpose::Decision, call);
            request.client.access = Some(Box::new(access.clone()));
            step.ask(request, &self.connection).await;
        }
        let permission = step.decide(access, self.shared_placeholders(call.sent.names()));
        if !call.sent.trace.is_recording() {
            let now = call.clock.instant();
            step.link
                .metrics
                .record(counted_as(permission.as_ref()), now.since(started), now);
        }
        permission
    }

    /// Gets the answers that hold for all topics, for a broker that decides by itself.
    pub async fn list_sources(&mut self, purpose: SourcePurpose, call: SourceCall<'_>) {
        if self.blocked.is_some() || self.is_superuser {
            return;
        }
        let mut steps = std::mem::take(&mut self.sources);
        for step in &mut steps {
            step.ask(self.request(purpose, call), &self.connection).await;
            if step.is_last() {
                break;
            }
        }
        self.sources = steps;
    }

    /// The time until the first answer of a source is outdated.
    pub fn sources_valid_for(&self) -> Option<Duration> {
        let times = self.sources.iter().filter_map(|step| match step.reply {
            Ok(SourceReply::ForClient { valid_for, .. }) => valid_for,
            _ => None,
        });
        times.min()
    }

    /// The values that a source reads, and that are empty for this client.
    pub fn empty_values(&self) -> impl Iterator<Item = ConnectionValue> {
        let read = self.sources.iter().flat_map(|step| step.link.reads.iter().copied());
        read.filter(|value| self.connection.get(*value).is_some_and(<[u8]>::is_empty))
    }

    pub fn source_failure(&self) -> Option<&ProviderError> {
        self.sources.iter().find_map(|step| step.reply.as_ref().err())
    }

    /// The id of the source whose failure that is.
    pub fn failed_source(&self) -> Option<&str> {
        let failed = self.sources.iter().find(|step| step.reply.is_err())?;
        Some(&failed.link.id)
    }

    /// The namespace and the attributes come from the login, because a client can choose those of its broker.
    fn request(&self, purpose: SourcePurpose, call: SourceCall<'_>) -> SourceRequest {
        let sent = call.sent;
        let mut client_attrs = self.attributes.clone();
        if !self.namespace.is_empty() {
            client_attrs.insert(NAMESPACE_ATTRIBUTE.to_owned(), self.namespace.clone());
        }
        let connection = self.connection.clone();
        let client = Credentials {
            listener: sent.listener.clone(),
            client_id: sent.client_id.clone(),
            peer_host: connection.peer_host.unwrap_or_default(),
            peer_port: sent.peer_port,
            cert_common_name: connection.cert_common_name.unwrap_or_default(),
            cert_subject: connection.cert_subject.unwrap_or_default(),
            cert_pem: connection.cert_pem.unwrap_or_default(),
            zone: connection.zone.unwrap_or_default(),
            client_attrs,
            namespace: RequestedNamespace {
                name: self.namespace.clone(),
                is_from_key: false,
            },
            ..Credentials::default()
        };
        SourceRequest {
            client,
            purpose,
            patience: call.patience,
            whole_usernames: self.whole_usernames.clone(),
            is_check: sent.trace.is_recording(),
        }
    }
}

fn counted_as(permission: Option<&Permission>) -> LoginResult {
    let Some(permission) = permission else {
        return LoginResult::NotFound;
    };
    match permission.denial {
        None => LoginResult::Allowed,
        Some(reason) if reason.is_failure() => LoginResult::Failed(reason),
        Some(reason) => LoginResult::Denied(reason),
    }
}
