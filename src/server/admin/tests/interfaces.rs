//! Checks that no interface can reach an operation without a call.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The public methods of the services that take no call.
const WITHOUT_CALL: &[&str] = &[
    // They find or check a caller, or record its call.
    "authenticate authenticate_request authenticate_certificate is_still_valid session call check_node_for",
    "require_audit event_by",
    // A password, a token or the cookie of a session allows them, and they affect only its owner.
    "init_cluster setup_is_open set_up sign_in sign_out renew confirm_password is_confirmed change_own_password",
    "end_session end_other_sessions accept_invitation enrolment set_second_factor remove_own_second_factor",
    "sign_in_with_code sign_in_methods begin_at_provider finish_at_provider",
    // They change nothing, and return nothing for a caller.
    "ensure_linearizable catch_up revision dashboard_url shared_keys require_finalised records_ban_files seal unseal",
    // It finds the target of a call.
    "chain_of_listener",
    // They only validate a draft.
    "check_authenticator draft_warnings",
    // The node itself calls them.
    "new recover_admin found_cluster audit_other_nodes keep_recording_key_use",
    "keep_collecting_denials",
    "keep_following keep_site_contacts keep_waking_sites site_samples readiness",
    // The token of a site allows them.
    "authenticate_site answer_poll answer_fetch answer_fetch_changes take_logins",
];

const FOLDERS: [&str; 3] = ["admin", "replication", "upkeep"];

fn sources(folder: &str) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(path.to_str().unwrap()));
        } else {
            found.push((path.clone(), fs::read_to_string(path).unwrap_or_default()));
        }
    }
    found
}

struct Method {
    /// The folder of its service, which is also the name of the fields that hold the service.
    service: String,
    name: String,
    signature: String,
}

/// The methods of all services that have this visibility.
fn methods(visibility: &str) -> Vec<Method> {
    let mut found = Vec::new();
    for (path, text) in FOLDERS.into_iter().flat_map(sources) {
        let service = path.parent().unwrap().file_name().unwrap().to_str().unwrap();
        for block in text.split("\nimpl ").skip(1) {
            let (kind, body) = block.split_once(" {").unwrap();
            if !kind.ends_with("Service") && kind != "AdminContext" {
                continue;
            }
            let body = body.split("\n}").next().unwrap();
            for item in body.split(&format!("\n    {visibility} ")).skip(1) {
                let signature = item.split('{').next().unwrap().split_once("fn ").unwrap().1;
                found.push(Method {
                    service: service.to_owned(),
                    name: signature.split(['(', '<']).next().unwrap().to_owned(),
                    signature: signature.to_owned(),
                });
            }
        }
    }
    found
}

#[test]
fn an_interface_reaches_an_operation_only_with_a_call() {
    let unchecked = methods("pub")
        .into_iter()
        .filter(|method| !method.signature.contains("&Call<") && !method.signature.contains("&'a Call<"));
    let unchecked: BTreeSet<_> = unchecked.map(|method| method.name).collect();
    let expected: BTreeSet<_> = WITHOUT_CALL
        .iter()
        .flat_map(|names| names.split(' '))
        .map(str::to_owned)
        .collect();
    assert_eq!(
        unchecked, expected,
        "let the method take a `&Call`, or list it in `WITHOUT_CALL`"
    );

    // The compiler keeps other crates from the internal methods, but not the interfaces in this one.
    let as_called = |method: &Method| format!("{}.{}(", method.service, method.name);
    let mut internal: Vec<_> = methods("pub(crate)").iter().map(as_called).collect();
    assert!(internal.len() > 50);
    internal.extend(["context.store.", "context.cluster."].map(str::to_owned));
    let others = sources("").into_iter().filter(|(path, _)| {
        !FOLDERS
            .iter()
            .any(|folder| path.starts_with(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)))
    });
    for (path, text) in others {
        let code: String = text.split_whitespace().collect();
        for name in &internal {
            assert!(!code.contains(name), "{path:?} uses `{name}`");
        }
    }
}
