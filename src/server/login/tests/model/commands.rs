//! Turns the steps of the model into the commands and credentials of the product.

use std::time::Duration;

use portcullis_model::auth::{
    AclRule, AuthenticatorKey, ClientSelector, NewUser, RuleAction, RulePermission, Timestamp, UserChange, UserKey,
    UserOwner,
};
use portcullis_store::command::Rotation;
use portcullis_store::{AuthenticatorChange, Command, OnConflict, command};
use serde_json::json;

use super::steps::{Authenticator, Change, Credential, Rights, Rule, UserPlace};
use crate::login::tests::node::{Proof, TestNode};

impl Authenticator {
    fn key(self) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: self.chain.to_owned(),
            id: self.id.to_owned(),
        }
    }
}

impl UserPlace {
    fn key(self) -> UserKey {
        UserOwner::new(&self.authenticator.key(), self.namespace).user(self.id)
    }

    async fn new_user(self, rights: &Rights, now: Duration) -> NewUser {
        NewUser {
            is_superuser: rights.is_superuser,
            acl: acl(&rights.rules),
            groups: rights.group.map(str::to_owned).into_iter().collect(),
            expires_at: rights.lifetime.map(|lifetime| Timestamp(0).plus(now + lifetime)),
            ..NewUser::new(self.authenticator.mechanism.password_record().await)
        }
    }

    fn update(self, change: UserChange) -> Command {
        command::UpdateUser {
            key: self.key(),
            change: Box::new(change),
        }
        .into()
    }
}

fn acl(rules: &[Rule]) -> Vec<AclRule> {
    let rule = |rule: &Rule| AclRule::new(RulePermission::allow_if(rule.allows), RuleAction::All, rule.topic);
    rules.iter().map(rule).collect()
}

/// `now` counts from 1970.
pub(super) fn proof(credential: &Credential, now: Duration) -> Proof {
    let (subject, namespace, rights) = match credential {
        Credential::Nothing => return Proof::Nothing,
        Credential::Password => return Proof::Password,
        Credential::Scram => return Proof::Scram,
        Credential::Certificate => return Proof::Certificate,
        Credential::Token {
            subject,
            namespace,
            rights,
        } => (subject, namespace, rights),
    };
    let rule = |rule: AclRule| json!({"permission": rule.permission, "action": rule.action, "topic": rule.topic});
    let rules: Vec<_> = acl(&rights.rules).into_iter().map(rule).collect();
    let mut claims = json!({"is_superuser": rights.is_superuser, "acl": rules, "client_attrs": {}});
    if !subject.is_empty() {
        claims["sub"] = json!(subject);
    }
    if !namespace.is_empty() {
        claims["client_attrs"]["tns"] = json!(namespace);
    }
    if let Some(group) = rights.group {
        claims["client_attrs"]["groups"] = json!(group);
    }
    if let Some(lifetime) = rights.lifetime {
        claims["exp"] = json!((now + lifetime).as_secs());
    }
    Proof::Token(claims)
}

pub(super) async fn make_change(node: &TestNode, change: &Change, now: Duration) {
    let command = match change {
        Change::CreateUser(place, rights) => {
            let users = vec![(place.key(), place.new_user(rights, now).await)];
            command::CreateUsers { users }.into()
        }
        Change::ImportUser(place, rights) => Command::from(command::ImportUsers {
            owner: place.key().owner(),
            rows: vec![(place.id.to_owned(), place.new_user(rights, now).await)],
            on_conflict: OnConflict::Replace,
            namespaces: Vec::new(),
            stated_fields: Vec::new(),
        }),
        Change::SetRights(place, rights) => {
            let user = place.new_user(rights, now).await;
            place.update(UserChange {
                is_superuser: Some(user.is_superuser),
                acl: Some(user.acl),
                groups: Some(user.groups),
                expires_at: Some(user.expires_at),
                ..UserChange::default()
            })
        }
        Change::SetDisabled(place, is_disabled) => place.update(UserChange {
            disabled: Some(*is_disabled),
            ..UserChange::default()
        }),
        Change::ReplacePassword(place) => place.update(UserChange {
            password: Some(place.authenticator.mechanism.password_record().await),
            ..UserChange::default()
        }),
        Change::RotateWithOverlap(place) => Command::from(command::RotatePasswords {
            users: vec![Rotation {
                key: place.key(),
                password: place.authenticator.mechanism.password_record().await,
            }],
            overlap_ms: 1_000_000,
            keeps_old: Some(false),
        }),
        Change::DeleteUser(place) => Command::from(command::DeleteUser {
            key: place.key(),
            can_restore: false,
        }),
        Change::SetBanned {
            namespace,
            username,
            is_banned,
        } => ban(namespace, username, *is_banned),
        Change::CreateAuthenticator(new) => {
            command::CreateAuthenticator(Box::new(new.mechanism.authenticator(new.key()))).into()
        }
        Change::SetEnabled(authenticator, is_enabled) => Command::from(command::UpdateAuthenticator {
            key: authenticator.key(),
            change: AuthenticatorChange {
                enabled: Some(*is_enabled),
                ..AuthenticatorChange::default()
            },
        }),
        Change::DeleteAuthenticator(deleted) => command::DeleteAuthenticator { key: deleted.key() }.into(),
        Change::PurgeCache(authenticator) => command::EndLogins(authenticator.key()).into(),
        Change::DeleteNamespace(name) => command::DeleteNamespace((*name).to_owned()).into(),
        Change::SetChainRules(chain, rules) => Command::from(command::UpdateChainRules {
            chain: (*chain).to_owned(),
            acl: Some(acl(rules)),
            ..Default::default()
        }),
        Change::ShareTenantTopics(chain, shares) => Command::from(command::UpdateChainRules {
            chain: (*chain).to_owned(),
            shares_tenant_topics: Some(*shares),
            ..Default::default()
        }),
        Change::SetRules(owner, rules) => Command::from(command::SetRuleSets {
            chain: owner.chain.to_owned(),
            namespace: owner.namespace.to_owned(),
            sets: vec![command::NewRuleSet {
                kind: owner.kind,
                name: owner.name.to_owned(),
                acl: acl(rules),
            }],
            only_new: false,
        }),
    };
    node.try_write(command);
}

fn ban(namespace: &str, username: &str, is_banned: bool) -> Command {
    let subject = ClientSelector::Username(username.to_owned());
    if is_banned {
        Command::from(command::AddBans {
            namespace: namespace.to_owned(),
            bans: vec![command::NewBan {
                spares_tenants: false,
                subject,
                until: None,
                reason: String::new(),
            }],
            only_new: false,
            file_of: String::new(),
        })
    } else {
        Command::from(command::RemoveBans {
            bans: vec![command::BanKey {
                namespace: namespace.to_owned(),
                subject,
            }],
            only_expired: false,
        })
    }
}
