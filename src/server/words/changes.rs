//! The words for changes and audit events.

mod values;

use portcullis_model::auth::{GLOBAL_CHAIN, UserOwner};
use portcullis_store::{ChangeAction, ChangedObject, VersionedObject};

pub use self::values::{ValueChange, value_changes};
use crate::admin::ClusterView;
use crate::audit::{AuditEvent, Difference};
use crate::words;

/// Calls that have changed nothing: the methods of the API and of the dashboard, and their words. `*` is any one segment.
const CALLS: &[(&str, &str)] = &[
    ("Login/Authenticate|Login/AuthenticateStream", "asked for a login"),
    ("Login/Authorize|Login/AuthorizeStream", "asked about topics"),
    ("Login/Explain|POST /try", "tried a login"),
    ("Denials/List|Denials/ListTopics", "listed the denials"),
    ("Login/WatchRevocations|Login/CheckClients", "asked for revocations"),
    (
        "Users/Rotate|Users/RotateWithTwins|POST /authenticators/*/users/*/rotate",
        "asked to rotate a password",
    ),
    ("Users/ListNamespaces", "listed the namespaces"),
    (
        "Users/DeleteNamespace|POST /namespaces/*/delete",
        "asked to delete a namespace",
    ),
    ("Users/GetReceipt", "asked for a receipt"),
    (
        "RuleSets/List|RuleSets/Get|RuleSets/Check",
        "read the permissions of groups and names",
    ),
    (
        "RuleSets/Set|POST /groups/rules",
        "submitted the permissions of a group or name",
    ),
    ("Configuration/Dump", "dumped the configuration"),
    ("Configuration/Preview", "previewed a change"),
    ("Configuration/Apply", "submitted a configuration"),
    ("Sites/List|Sites/Get|Sites/GetCopy", "viewed sites"),
    (
        "Sites/Create|Sites/Update|POST /sites/new|POST /sites/named/*/edit",
        "submitted a site",
    ),
    (
        "Sites/Rotate|POST /sites/named/*/token",
        "asked for a new token of a site",
    ),
    ("Sites/Delete|POST /sites/named/*/delete", "asked to delete a site"),
    ("Sites/AcceptRestore|POST /sites/restore", "asked to accept a restore"),
    (
        "Sites/ForgetMachine|POST /sites/named/*/forget",
        "asked to forget a machine of a site",
    ),
    ("Sites/Follow", "asked to follow a centre"),
    ("Sites/Unfollow", "asked to stop following the centre"),
    (
        "Sites/Poll|Sites/Fetch|Sites/FetchChanges|Sites/ReportLogins",
        "called as a site",
    ),
    ("Bans/List", "listed the bans"),
    ("Bans/Add|POST /bans/new", "submitted a ban"),
    ("Bans/Remove|POST /bans/remove", "asked to lift a ban"),
    ("Users/List", "listed the users"),
    ("Users/Get", "read a user"),
    ("Users/Create|POST /authenticators/*/users/new", "submitted a new user"),
    (
        "Users/Restore|POST /authenticators/*/users/restore",
        "asked to restore a user",
    ),
    (
        "Users/Unlock|POST /authenticators/*/users/*/unlock",
        "asked to unlock a user",
    ),
    (
        "Denials/UnlockAddress|POST /addresses/unlock",
        "asked to unlock an address",
    ),
    ("POST /addresses/exempt", "asked to exempt an address"),
    ("Denials/ListLimitedAddresses", "listed the limited addresses"),
    (
        "Users/Import|Users/ImportWithTwins|POST /authenticators/*/users/import|POST /authenticators/*/users/imports/*",
        "uploaded users",
    ),
    (
        "Users/Update|Users/UpdateWithTwins|POST /authenticators/*/users/*",
        "submitted a user",
    ),
    ("POST /authenticators/*/users", "selected users"),
    (
        "Users/BatchUpdate|Users/BatchUpdateWithTwins|Users/BatchRotate|Users/BatchRotateWithTwins",
        "submitted a change of many users",
    ),
    ("POST /authenticators/*/tenant", "submitted a new tenant"),
    ("POST /authenticators/*/bulk", "prepared a change of many users"),
    (
        "POST /authenticators/*/bulk/passwords.csv",
        "downloaded the passwords for a rotation",
    ),
    ("POST /authenticators/*/bulk/start", "started a change of many users"),
    (
        "POST /authenticators/*/bulk/changes/*/stop",
        "stopped a change of many users",
    ),
    (
        "POST /authenticators/*/bulk/changes/*/continue",
        "continued a change of many users",
    ),
    (
        "Users/Delete|Users/DeleteWithTwins|Users/BatchDelete|Users/BatchDeleteWithTwins|POST /authenticators/*/users/*/delete",
        "asked to delete users",
    ),
    (
        "POST /authenticators/*/users/imports/*/passwords.csv",
        "downloaded the passwords of an import",
    ),
    ("POST /authenticators/*/users/imports/*/stop", "stopped an import"),
    ("Users/AddToImport", "sent a piece of an import"),
    ("Users/Export|POST /authenticators/*/export", "exported users"),
    ("Users/GetImportTemplate", "read the template for imports"),
    (
        "Authenticators/List|Authenticators/ListBackends",
        "listed the authenticators",
    ),
    ("Authenticators/Get|Authenticators/GetStatus", "read an authenticator"),
    (
        "Authenticators/Test|POST /authenticators/*/check",
        "tested an authenticator",
    ),
    (
        "Authenticators/ResetMetrics|POST /authenticators/*/reset",
        "reset the counters",
    ),
    (
        "Authenticators/PurgeCache|POST /authenticators/*/purge",
        "cleared the cache",
    ),
    (
        "Authenticators/Create|POST /authenticators/new/*/*",
        "submitted a new authenticator",
    ),
    (
        "Authenticators/Update|POST /authenticators/*/settings|POST /authenticators/*/skip",
        "submitted the settings",
    ),
    (
        "Authenticators/Delete|POST /authenticators/*/delete",
        "asked to delete an authenticator",
    ),
    (
        "Authenticators/SetEnabled|POST /authenticators/*/enabled",
        "asked to switch an authenticator",
    ),
    (
        "Authenticators/Move|Authenticators/Reorder|POST /authenticators/order",
        "submitted a new order",
    ),
    ("POST /chains/new", "named a new chain"),
    ("Authenticators/GetRules", "read the permissions"),
    (
        "Authenticators/UpdateRules|POST /permissions",
        "submitted the permissions",
    ),
    (
        "Authenticators/ListVersions|Nodes/ListSettingsVersions|Operators/ListSignInVersions",
        "listed versions",
    ),
    (
        "Authenticators/Restore|Nodes/RestoreSettings|Operators/RestoreSignIn|POST /changes/*/restore/*",
        "asked to restore a version",
    ),
    (
        "Operators/List|Operators/ListAccounts|GET /operators",
        "viewed the operators",
    ),
    (
        "Operators/GetSignIn|GET /operators/sign-in|GET /operators/sign-in/*",
        "read the sign-in settings",
    ),
    (
        "Operators/TestSignIn|POST /operators/sign-in/provider",
        "tested a provider",
    ),
    (
        "Operators/UpdateSignIn|POST /operators/sign-in|POST /operators/sign-in/*",
        "submitted the sign-in settings",
    ),
    ("GET /operators/*/*|GET /operators/*/*/delete", "viewed an operator"),
    (
        "Operators/Create|POST /operators/keys|POST /connect/*",
        "submitted a new API key",
    ),
    ("Operators/Rotate|POST /operators/keys/*", "asked to rotate an API key"),
    (
        "Operators/Delete|POST /operators/keys/*/delete",
        "asked to delete an API key",
    ),
    (
        "Operators/CreateAccount|POST /operators/accounts",
        "submitted a new account",
    ),
    (
        "Operators/UpdateAccount|POST /operators/accounts/*|POST /account/password",
        "submitted an account",
    ),
    (
        "Operators/DeleteAccount|POST /operators/accounts/*/delete",
        "asked to delete an account",
    ),
    (
        "Operators/InviteAccount|POST /operators/accounts/*/invitation",
        "asked for an invitation",
    ),
    (
        "Operators/ResetSecondFactor|POST /operators/accounts/*/second-factor|POST /account/second-factor/remove",
        "asked to remove a second factor",
    ),
    ("POST /account/second-factor", "submitted a second factor"),
    ("POST /invitation/*", "submitted an invitation"),
    ("Operators/CreateSetupToken", "asked for a setup token"),
    ("Nodes/InitCluster", "asked to create the cluster"),
    (
        "Nodes/ListNodes|Nodes/GetNodeStatus|Nodes/GetClusterStatus|Nodes/Diagnose",
        "checked the nodes",
    ),
    ("Nodes/CreateJoinToken|POST /cluster/join", "asked for a join token"),
    ("Nodes/AddNode|Join", "added node"),
    ("Nodes/RotateIdentity", "rotated the key of a node"),
    ("Nodes/PromoteNode|POST /cluster/promote", "promoted a node"),
    ("Nodes/RemoveNode|POST /cluster/nodes/*/remove", "removed a node"),
    (
        "Nodes/TransferLeadership|POST /cluster/nodes/*/hand-over",
        "handed over leadership",
    ),
    ("Nodes/TakeSnapshot|POST /cluster/snapshot", "took a snapshot"),
    ("Nodes/Backup", "made a backup"),
    ("Nodes/Finalise", "asked to finalise the upgrade"),
    ("Nodes/GetSettings", "read the cluster settings"),
    ("Nodes/UpdateSettings|POST /settings", "submitted the cluster settings"),
    ("Nodes/RotateRootKey", "rotated the root key"),
    ("Nodes/ExportRootKey", "exported the root key"),
    ("Audit/ListChanges", "viewed the changes"),
    ("Audit/List|Audit/Watch|GET /changes/events", "viewed all events"),
    ("Audit/Verify", "verified the audit files"),
    ("POST /setup", "submitted the first account"),
    ("POST /login|POST /login/code|GET /login/callback", "signed in"),
    ("POST /logout", "signed out"),
    ("POST /account/sessions", "ended sessions"),
    ("POST /account/theme", "changed the appearance"),
    ("LostEvents", "lost events"),
    ("Clone", "refused a copy of a running node"),
];

/// The words for a call that has changed nothing.
pub fn describe_call(method: &str) -> String {
    for (patterns, words) in CALLS {
        if patterns.split('|').any(|pattern| matches_pattern(method, pattern)) {
            return (*words).to_owned();
        }
    }
    match method.strip_prefix("GET ") {
        Some(page) => format!("opened {page}"),
        None => format!("called {method}"),
    }
}

fn matches_pattern(method: &str, pattern: &str) -> bool {
    if pattern.split('/').count() != method.split('/').count() {
        return false;
    }
    let mut segments = pattern.split('/').zip(method.split('/'));
    segments.all(|(wanted, segment)| wanted == "*" || wanted == segment)
}

/// The user, operator or node of an event. An API key has its name while it exists.
pub fn object_name(view: &ClusterView, event: &AuditEvent) -> String {
    if ChangedObject::of(&event.action) == ChangedObject::ApiKey {
        view.history.event_by(&event.name).actor
    } else {
        event.name.clone()
    }
}

/// What follows the actor in a sentence: `imported 1,200 users`.
pub fn describe(view: &ClusterView, event: &AuditEvent) -> String {
    sentence(event, &object_name(view, event))
}

/// Like [`describe`], for callers that have only the event. `name` is that of its user, operator or node.
pub fn sentence(event: &AuditEvent, name: &str) -> String {
    let owner = UserOwner::from_stored(&event.chain, &event.authenticator);
    let authenticator = words::authenticator(owner.authenticator_id());
    let mut namespace = owner.namespace();
    let (verb, noun) = event.action.split_once(' ').unwrap_or_default();
    let text = match (ChangeAction::of(&event.action), ChangedObject::of(&event.action)) {
        (Some(ChangeAction::ChangedPermissions), _) => return format!("changed permissions of chain {}", event.chain),
        (Some(ChangeAction::ReorderedChain), _) => return format!("reordered chain {}", event.chain),
        (Some(ChangeAction::ChangedPermissionsOfNamespace), _) => {
            format!("{} {}", event.action, std::mem::take(&mut namespace))
        }
        (_, ChangedObject::Authenticator) if event.authenticator.starts_with("rules:") => {
            format!("{verb} rule source {authenticator}")
        }
        (_, ChangedObject::Authenticator) => format!("{verb} authenticator {authenticator}"),
        (Some(ChangeAction::ChangedUsers), _)
            if let Some((verb @ ("enabled" | "disabled"), _)) = event.detail.split_once(':') =>
        {
            format!("{verb} {}", words::count_of(event.count, "user"))
        }
        (_, ChangedObject::Users) if event.count > 0 => format!("{verb} {}", words::count_of(event.count, "user")),
        _ if is_switch(event) => format!("{} user {name}", event.detail),
        (Some(ChangeAction::RotatedUser), _) => format!("rotated the {} of user {name}", credential(event)),
        (_, ChangedObject::LiftedBan) => format!("lifted the ban of {noun} {name}"),
        _ if !event.action.is_empty() => format!("{} {name}", event.action),
        _ => {
            let call = describe_call(&event.method);
            let mut parts = vec![call.as_str(), authenticator, event.name.as_str()];
            parts.retain(|part| !part.is_empty());
            parts.join(" · ")
        }
    };
    let mut text = text.trim_end().to_owned();
    if !namespace.is_empty() {
        text += &format!(" in {namespace}");
    }
    match event.chain.as_str() {
        "" | GLOBAL_CHAIN => text,
        chain => format!("{text} (chain {chain})"),
    }
}

/// Whether the change has only enabled or disabled a user. Its detail is then the verb.
pub fn is_switch(event: &AuditEvent) -> bool {
    ChangeAction::ChangedUser.is(&event.action) && ["enabled", "disabled"].contains(&event.detail.as_str())
}

/// What a rotation has replaced. Only events with values tell a password from a certificate.
pub fn credential(event: &AuditEvent) -> &str {
    event.differences.first().map_or("credential", |first| &first.field)
}

/// A few words about what has changed, with old and new values.
pub fn details(view: &ClusterView, event: &AuditEvent) -> String {
    detail_lines(view, event).join(" · ")
}

/// The parts of [`details`].
pub fn detail_lines(view: &ClusterView, event: &AuditEvent) -> Vec<String> {
    let mut event = event.clone();
    if shows_values(&event) {
        event.differences.extend(view.differences_at(event.revision));
    }
    let lines = summary(&event, &object_name(view, &event));
    if lines.is_empty()
        && matches!(
            ChangedObject::of(&event.action),
            ChangedObject::User | ChangedObject::Users
        )
    {
        let owner = UserOwner::from_stored(&event.chain, &event.authenticator);
        return vec![words::authenticator(owner.authenticator_id()).to_owned()];
    }
    lines
}

/// The values are left out where the sentence says everything.
fn shows_values(event: &AuditEvent) -> bool {
    match ChangeAction::of(&event.action) {
        Some(ChangeAction::ChangedAuthenticator | ChangeAction::MovedAuthenticator) => true,
        Some(action) if action.object() == ChangedObject::Authenticator => false,
        _ => !is_switch(event),
    }
}

/// Like [`detail_lines`], for an event that has all its differences. `name` is as in [`sentence`].
pub fn summary(event: &AuditEvent, name: &str) -> Vec<String> {
    const MAX_VALUES: usize = 3;

    if !shows_values(event) {
        return Vec::new();
    }
    let mut values = value_changes(&event.differences);
    if ChangeAction::RotatedUser.is(&event.action) {
        values.retain(|value| value.field == "overlap");
    }
    let mut lines = Vec::new();
    // The detail of a changed user only lists its fields.
    if !event.detail.is_empty() && (!ChangeAction::ChangedUser.is(&event.action) || values.is_empty()) {
        lines.push(stored_detail(event, name));
    }
    for value in values.iter().take(MAX_VALUES) {
        if ChangeAction::CreatedUser.is(&event.action) {
            lines.push(value.new_value());
        } else {
            lines.push(value.line());
        }
    }
    if values.len() > MAX_VALUES {
        let bound = if values.iter().any(ValueChange::is_omission) {
            "at least "
        } else {
            ""
        };
        lines.push(format!("and {bound}{} more", values.len() - MAX_VALUES));
    }
    lines
}

/// The text that was stored with a change, with the names that pages use.
pub fn stored_detail(event: &AuditEvent, name: &str) -> String {
    match ChangeAction::of(&event.action) {
        // These details begin with a name, which keeps its letter case.
        Some(ChangeAction::CreatedApiKey | ChangeAction::DeletedUsers) => {
            let rest = event.detail.strip_prefix(&format!("{name}, "));
            rest.map_or_else(|| event.detail.clone(), words::capitalized)
        }
        Some(ChangeAction::AppliedConfiguration) => words::capitalized(&values::without_backticks(&event.detail)),
        _ => words::capitalized(&event.detail),
    }
}

pub fn object_title(object: &VersionedObject) -> String {
    let in_chain = |title: &str, chain: &str| {
        if chain == GLOBAL_CHAIN {
            return title.to_owned();
        }
        format!("{title} (chain {chain})")
    };
    match object {
        VersionedObject::Authenticator(key) => in_chain(words::authenticator(&key.id), &key.chain),
        VersionedObject::Order(chain) => in_chain("Order", chain),
        VersionedObject::Rules(chain) => in_chain("Permissions", chain),
        VersionedObject::Settings => "Cluster settings".to_owned(),
        VersionedObject::SignIn => "Sign-in settings".to_owned(),
    }
}

/// The labels of the changed settings, or their number if there are many.
pub fn field_names(differences: &[Difference]) -> String {
    const MAX_LABELS: usize = 3;

    if differences.len() > MAX_LABELS {
        return format!("{} settings", differences.len());
    }
    let labels: Vec<_> = differences
        .iter()
        .map(|difference| words::field(&difference.field))
        .collect();
    labels.join(" · ")
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::describe_call;

    #[test]
    fn every_method_of_the_api_has_words() {
        let pool = DescriptorPool::decode(portcullis_client::pb::DESCRIPTORS).unwrap();
        for service in pool
            .services()
            .filter(|service| service.package_name() == "portcullis.v1")
        {
            for method in service.methods() {
                let words = describe_call(&format!("{}/{}", service.name(), method.name()));
                assert!(!words.contains('/'), "{words}");
            }
        }
        assert_eq!(
            describe_call("POST /authenticators/db/users/new"),
            "submitted a new user"
        );
        assert_eq!(describe_call("POST /authenticators/db/users/ann"), "submitted a user");
    }
}
