//! Finds the client that an operator means, and decides about a topic as if that client had just logged in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_backends::{ParsedSettings, user_source};
use portcullis_model::auth::{
    Access, AclRule, BoxFuture, Chain, ChainRules, ClientRules, ConnectionValue, Credentials, GLOBAL_CHAIN,
    GROUPS_ATTRIBUTE, Link, LiveChains, LoginTrace, NAMESPACE_ATTRIBUTE, NameKind, Patience, Reason,
    RequestedNamespace, SourceCall, SourcePurpose, SourceStep, UserDirectory as _, UserKey, UserName, UserOwner,
    Waiter, parse_address,
};
use portcullis_store::Role;

use super::groups::ClientGroup;
use super::nearest::{NearestRule, nearest_rule};
use super::rows::{AppliedRule, Visibility, concerns_tenant, rows_of};
use super::service::AppliedRuleService;
use crate::admin::access::{Call, ChainName, Operation, op};
use crate::admin::error::AdminError;
use crate::permissions::{StoreView, assumed_rules_of_user, assumed_rules_without_user, rules_of_remembered_login};

/// A list of rules waits only briefly for the rule sources, because its page also has the buttons that cut off a device.
const LIST_WAIT: Duration = Duration::from_secs(1);
/// The check of a topic waits this long.
const SOURCE_WAIT: Duration = Duration::from_secs(3);
const MAX_NAME_BYTES: usize = 1024;

/// What an operator knows about a client. Each part can be empty.
#[derive(Clone, Debug, Default)]
pub struct CheckedClient {
    pub namespace: String,
    pub username: String,
    pub client_id: String,
    pub peer_host: String,
    /// The id of the authenticator that has admitted the client.
    pub authenticator: String,
}

#[derive(Clone, Debug)]
pub struct AppliedRules {
    /// The built-in user that the client is taken for.
    pub user: Option<UserKey>,
    pub namespace: String,
    /// The name that the clients of that user send. It can begin with the namespace.
    pub login_name: String,
    /// The only client ID with which that user can log in; empty if any works.
    pub required_client_id: String,
    /// Why the client may use no topic, whatever its rules say.
    pub blocked: Option<Reason>,
    pub is_superuser: bool,
    /// A token or a backend can admit a client with these names, and give it other rules.
    pub may_bring_rules: bool,
    /// Several authenticators have a user with these names.
    pub has_namesakes: bool,
    /// The client has no built-in user, and the rules are those of its last login.
    pub is_remembered: bool,
    /// A rule source reads these values. The check has taken them for empty, but a real client can have them.
    pub assumed_empty: BTreeSet<ConnectionValue>,
    pub groups: Vec<ClientGroup>,
    /// Without the groups and the namespace. `None` if the caller may not see them.
    pub attributes: Option<BTreeMap<String, String>>,
    pub rows: Vec<AppliedRule>,
    /// Set only if the checked topic is denied.
    pub nearest: Option<NearestRule>,
    /// The decision, if a topic was checked.
    pub verdict: Option<Result<(), Reason>>,
}

/// A client before its rule sources are asked.
struct AssumedClient {
    chain: String,
    sent: Credentials,
    rules: ClientRules,
    user: Option<UserKey>,
    login_name: String,
    required_client_id: String,
}

impl AppliedRuleService {
    /// The rules of a built-in user as this node has them. `client` supplies the names that the user does not fix.
    pub fn rules_of_user<'a>(
        &'a self,
        call: &'a Call<op::GetUser>,
        user: &'a UserKey,
        client: CheckedClient,
        access: Option<&'a Access>,
    ) -> BoxFuture<'a, Result<AppliedRules, AdminError>> {
        Box::pin(async move {
            call.require_within(&user.owner())?;
            check_input(&client, access)?;
            let sent = self.credentials_of(client, &user.chain, RequestedNamespace::default());
            let assumed = self.assume_user(user, sent)?;
            Ok(self.apply_rules(assumed, access, visibility(call, &user.chain)).await)
        })
    }

    /// Decides about a topic for the first built-in user with these names, else for their remembered login, else for a client
    /// without rules of its own.
    pub fn check_topic<'a>(
        &'a self,
        call: &'a Call<op::ListRuleSets>,
        client: CheckedClient,
        access: &'a Access,
    ) -> BoxFuture<'a, Result<AppliedRules, AdminError>> {
        Box::pin(async move {
            check_input(&client, Some(access))?;
            let namespace = RequestedNamespace {
                name: call.namespace(&client.namespace)?,
                is_from_key: call.scope.namespace.is_some(),
            };
            let authenticator = client.authenticator.clone();
            let sent = self.credentials_of(client, call.target.name(), namespace);
            let reconciler = &self.context.reconciler;
            let name = call.target.name();
            let chain = reconciler.chains().named(name).unwrap_or_else(|| {
                Arc::new(Chain {
                    name: name.to_owned(),
                    ..Chain::default()
                })
            });

            let mut users = self.users_with_names(&chain, &sent);
            users.retain(|user| authenticator.is_empty() || user.owner().authenticator_id() == authenticator);
            let view = self.store_view(&sent, reconciler.chains());
            let mut remembered = None;
            if users.is_empty() {
                remembered = rules_of_remembered_login(&self.context.login_caches.memory, &chain, view);
            }
            let is_remembered = remembered.is_some();
            let assumed = match users.first() {
                Some(user) => self.assume_user(user, sent)?,
                None => AssumedClient {
                    chain: chain.name.clone(),
                    rules: remembered.unwrap_or_else(|| assumed_rules_without_user(&chain, view)),
                    sent,
                    user: None,
                    login_name: String::new(),
                    required_client_id: String::new(),
                },
            };
            let mut applied = self.apply_rules(assumed, Some(access), visibility(call, name)).await;
            applied.is_remembered = is_remembered;
            if is_remembered {
                applied.assumed_empty.clear();
            }
            applied.may_bring_rules = !is_remembered && chain.links.iter().any(can_bring_rules);
            applied.has_namesakes = users.len() > 1;
            Ok(applied)
        })
    }

    /// What a tenant may see of the rules of the chain, with its name in them.
    pub fn chain_rules_for_tenant(&self, call: &Call<op::ListRuleSets>) -> ChainRules {
        let namespace = call.scope.namespace.as_deref().unwrap_or_default();
        let rules = self.context.store.chain_rules(call.target.name());
        let applies = |rule: &AclRule| rules.shares_tenant_topics || !rule.trusts_tenants_names();
        let shown = rules
            .acl
            .iter()
            .filter(|rule| concerns_tenant(rule, namespace) && applies(rule));
        let filled = |text: &str| text.replace("${namespace}", namespace);
        let own = |rule: &AclRule| AclRule {
            topic: filled(&rule.topic),
            ..rule.clone()
        };
        ChainRules {
            acl: shown.map(own).collect(),
            allows_no_match: rules.allows_no_match,
            client_id_prefix: filled(&rules.client_id_prefix),
            ..ChainRules::default()
        }
    }

    /// The built-in user of the caller's namespace that has this name, and the name with which it logs in.
    pub(in crate::admin) fn own_user(
        &self,
        chain: &str,
        namespace: &str,
        client: CheckedClient,
    ) -> Option<(UserKey, String)> {
        let namespace = RequestedNamespace {
            name: namespace.to_owned(),
            is_from_key: true,
        };
        let sent = self.credentials_of(client, chain, namespace);
        let chain = self.context.reconciler.chains().named(chain)?;
        let user = self.users_with_names(&chain, &sent).into_iter().next()?;
        let login_name = self.assume_user(&user, sent).ok()?.login_name;
        Some((user, login_name))
    }

    fn store_view<'a>(&'a self, sent: &'a Credentials, chains: &'a LiveChains) -> StoreView<'a> {
        StoreView {
            chains,
            store: &self.context.store,
            sent,
            now: self.context.clock.now(),
        }
    }

    fn credentials_of(&self, client: CheckedClient, chain: &str, namespace: RequestedNamespace) -> Credentials {
        let listener = if chain == GLOBAL_CHAIN { "" } else { chain };
        Credentials {
            listener: listener.to_owned(),
            username: client.username,
            client_id: client.client_id,
            peer_host: client.peer_host,
            namespace,
            // The metrics of a rule source leave out the questions that are traced.
            trace: LoginTrace::recording(Arc::clone(&self.context.clock)),
            ..Credentials::default()
        }
    }

    /// The user of a disabled authenticator comes last. It is found, because its clients are cut off.
    fn users_with_names(&self, chain: &Chain, sent: &Credentials) -> Vec<UserKey> {
        let mut links: Vec<_> = chain.links.iter().collect();
        links.sort_by_key(|link| !link.enabled);
        let found = links.into_iter().filter_map(|link| {
            let users = link.users?;
            let sent_name = users.id_type.pick(sent.names());
            let name = users.locate(&self.context.store, &chain.name, &link.id, &sent.namespace, sent_name);
            name.find(&self.context.store, &chain.name, &link.id)?;
            Some(UserOwner::from_stored(&chain.name, &name.owner(&link.id)).user(name.user_id))
        });
        found.collect()
    }

    fn assume_user(&self, user: &UserKey, mut sent: Credentials) -> Result<AssumedClient, AdminError> {
        let owner = user.owner();
        let authenticator = self.chains.authenticator_record(&owner.authenticator())?;
        let users = user_source(&authenticator).unwrap_or_default();
        let record = self.context.store.user(&user.chain, &user.authenticator, &user.user_id);
        let record = record.ok_or_else(|| AdminError::not_found("user", &user.user_id))?;

        let name = UserName {
            namespace: owner.namespace(),
            user_id: &user.user_id,
        };
        let login_name = users
            .separator
            .map_or_else(|| user.user_id.clone(), |separator| name.whole(separator));
        let mut required_client_id = record.client_id.clone();
        if required_client_id.is_empty() && ParsedSettings::stored(&authenticator).ties_client_ids() {
            required_client_id.clone_from(&login_name);
        }
        if sent.client_id.is_empty() {
            sent.client_id.clone_from(&required_client_id);
        }
        if users.id_type == NameKind::Username {
            sent.username.clone_from(&login_name);
        }

        let reconciler = &self.context.reconciler;
        Ok(AssumedClient {
            chain: user.chain.clone(),
            rules: assumed_rules_of_user(user, users, self.store_view(&sent, reconciler.chains())),
            sent,
            user: Some(user.clone()),
            login_name,
            required_client_id,
        })
    }

    async fn apply_rules(
        &self,
        client: AssumedClient,
        access: Option<&Access>,
        visibility: Visibility,
    ) -> AppliedRules {
        let mut rules = client.rules;
        let names = client.sent.names();
        let wait = if access.is_some() { SOURCE_WAIT } else { LIST_WAIT };
        let source_call = || SourceCall {
            sent: &client.sent,
            patience: Patience::of(Waiter::Caller, wait),
            clock: &*self.context.clock,
        };
        if visibility.chain {
            rules.sources = list_each_source(&rules, source_call()).await;
        }
        let mut rows = rows_of(&rules, &client.chain, names, visibility);

        let mut verdict = None;
        let mut nearest = None;
        if let Some(access) = access {
            rules.ask_sources(access, source_call()).await;
            let permission = rules.decide(access, names);
            let is_by_rule = rules.blocked.is_none() && !rules.is_superuser;
            if is_by_rule && let Some(row) = rows.iter_mut().find(|row| row.gives(&permission)) {
                row.decides = true;
            }
            if permission.denial.is_some() && permission.failure().is_none() {
                nearest = nearest_rule(&rows, access);
            }
            verdict = Some(permission.denial.map_or(Ok(()), Err));
        }
        let group = |name: &String| self.client_group(&client.chain, &rules.namespace, name);
        let mut attributes = rules.attributes.clone();
        attributes.retain(|name, _| name != GROUPS_ATTRIBUTE && name != NAMESPACE_ATTRIBUTE);
        AppliedRules {
            groups: rules.groups.iter().map(group).collect(),
            attributes: visibility.attributes.then_some(attributes),
            nearest,
            assumed_empty: rules.empty_values().collect(),
            user: client.user,
            namespace: rules.namespace,
            login_name: client.login_name,
            required_client_id: client.required_client_id,
            blocked: rules.blocked,
            is_superuser: rules.is_superuser,
            may_bring_rules: false,
            has_namesakes: false,
            is_remembered: false,
            rows,
            verdict,
        }
    }
}

/// A broker needs no rules behind a source that answers for each topic, and none for a blocked client. An operator wants to see them.
async fn list_each_source(rules: &ClientRules, call: SourceCall<'_>) -> Vec<SourceStep> {
    let mut lookups = Vec::new();
    for step in &rules.sources {
        let mut alone = ClientRules {
            sources: vec![step.clone()],
            connection: rules.connection.clone(),
            is_confined: rules.is_confined,
            namespace: rules.namespace.clone(),
            attributes: rules.attributes.clone(),
            ..ClientRules::default()
        };
        lookups.push(async move {
            alone.list_sources(SourcePurpose::Lease, call).await;
            alone.sources
        });
    }
    join_all(lookups).await.concat()
}

fn can_bring_rules(link: &Link) -> bool {
    link.enabled && link.anonymous.is_none() && link.users.is_none_or(|users| users.is_optional)
}

fn visibility<O: Operation>(call: &Call<O>, chain: &str) -> Visibility {
    let sees_whole_chain = call.require_within(&ChainName(chain.to_owned())).is_ok();
    Visibility {
        attributes: call.role >= Role::Editor,
        rule_sets: sees_whole_chain,
        chain: sees_whole_chain && call.scope.namespace.is_none(),
    }
}

fn check_input(client: &CheckedClient, access: Option<&Access>) -> Result<(), AdminError> {
    for (field, name) in [("username", &client.username), ("client_id", &client.client_id)] {
        if name.len() > MAX_NAME_BYTES {
            return Err(AdminError::invalid(
                field,
                format!("must have at most {MAX_NAME_BYTES} bytes"),
            ));
        }
    }
    if !client.peer_host.is_empty() && parse_address(&client.peer_host).is_none() {
        return Err(AdminError::invalid("peer_host", "must be an IP address"));
    }
    if let Some(access) = access {
        access.check().map_err(|(field, why)| AdminError::invalid(field, why))?;
    }
    Ok(())
}
