//! The words for changes and audit events.

use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_store::VersionedObject;

use crate::admin::ClusterView;
use crate::audit::{AuditEvent, Difference};
use crate::words;

/// Calls that have changed nothing: the methods of the API and of the dashboard, and their words. `*` is any one segment.
const CALLS: &[(&str, &str)] = &[
    ("Login/Authenticate|Login/AuthenticateStream", "asked for a login"),
    ("Login/Authorize|Login/AuthorizeStream", "asked about topics"),
    ("Login/Explain|POST /try", "tried a login"),
    ("Denials/List", "listed the denials"),
    ("Login/WatchRevocations|Login/CheckClients", "asked for revocations"),
    (
        "Users/Rotate|POST /authenticators/*/users/*/rotate",
        "asked to rotate a password",
    ),
    ("Users/ListNamespaces", "listed the namespaces"),
    (
        "Users/DeleteNamespace|POST /namespaces/*/delete",
        "asked to delete a namespace",
    ),
    ("Users/GetReceipt", "asked for a receipt"),
    ("RuleSets/List|RuleSets/Get", "read the permissions of groups and names"),
    (
        "RuleSets/Set|POST /groups/rules",
        "submitted the permissions of a group or name",
    ),
    ("Configuration/Dump", "dumped the configuration"),
    ("Configuration/Apply", "submitted a configuration"),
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
        "Users/Import|POST /authenticators/*/users/import|POST /authenticators/*/users/imports/*",
        "uploaded users",
    ),
    ("Users/Update|POST /authenticators/*/users/*", "submitted a user"),
    ("POST /authenticators/*/users", "selected users"),
    (
        "Users/Delete|Users/BatchDelete|POST /authenticators/*/users/*/delete",
        "asked to delete users",
    ),
    ("POST /authenticators/*/users/imports/*/stop", "stopped an import"),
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
        "Authenticators/ListVersions|Nodes/ListSettingsVersions",
        "listed versions",
    ),
    (
        "Authenticators/Restore|Nodes/RestoreSettings|POST /changes/*/restore/*",
        "asked to restore a version",
    ),
    (
        "Operators/List|Operators/ListAccounts|GET /operators",
        "viewed the operators",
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
    ("Operators/CreateSetupToken", "asked for a setup token"),
    ("Nodes/InitCluster", "asked to create the cluster"),
    (
        "Nodes/ListNodes|Nodes/GetNodeStatus|Nodes/Diagnose",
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
    ("POST /login", "signed in"),
    ("POST /logout", "signed out"),
    ("POST /account/sessions", "ended sessions"),
    ("POST /account/theme", "changed the appearance"),
    ("LostEvents", "lost events"),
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
    if event.action.ends_with("API key") {
        view.event_by(&event.name).actor
    } else {
        event.name.clone()
    }
}

/// What follows the actor in a sentence: `imported 1,200 users`.
pub fn describe(view: &ClusterView, event: &AuditEvent) -> String {
    let authenticator = words::authenticator(&event.authenticator);
    let text = match event.action.split_once(' ') {
        Some((verb, "authenticator")) => format!("{verb} {authenticator}"),
        Some((verb, "users")) if event.count > 0 => format!("{verb} {}", words::count_of(event.count, "user")),
        Some(_) => {
            let name = object_name(view, event);
            match event.authenticator.split_once('/') {
                Some((_, namespace)) => format!("{} {name} in {namespace}", event.action),
                None => format!("{} {name}", event.action),
            }
        }
        None => {
            let call = describe_call(&event.method);
            let mut parts = vec![call.as_str(), authenticator, event.name.as_str()];
            parts.retain(|part| !part.is_empty());
            parts.join(" · ")
        }
    };
    match event.chain.as_str() {
        "" | GLOBAL_CHAIN => text.trim_end().to_owned(),
        chain => format!("{} (chain {chain})", text.trim_end()),
    }
}

/// A few words about what has changed.
pub fn details(view: &ClusterView, event: &AuditEvent) -> String {
    match event.action.split_once(' ') {
        // These details begin with a name, which keeps its letter case.
        Some(("created", "API key") | ("deleted", "users")) => {
            let rest = event.detail.strip_prefix(&format!("{}, ", object_name(view, event)));
            rest.map_or_else(|| event.detail.clone(), words::capitalized)
        }
        Some(("applied", "configuration")) => {
            let mut text = event.detail.clone();
            for id in &event.objects {
                let title = format!("authenticator {}", words::authenticator(id));
                text = text.replace(&format!("authenticator `{id}`"), &title);
            }
            words::capitalized(&text.replace('`', ""))
        }
        _ if !event.detail.is_empty() => words::capitalized(&event.detail),
        Some((_, "user" | "users")) => words::authenticator(&event.authenticator).to_owned(),
        Some(("changed", _)) => field_names(&view.differences_at(event.revision)),
        _ => String::new(),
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
