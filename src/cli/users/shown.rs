//! Formats users. Fields that a user does not have are left out.

use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::user::Status;
use portcullis_client::pb::v1::{ListUsersResponse, User};

use super::lock;
use crate::cli::rules::chain_rules::rule_table;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{Column, brief, date, details, list, pairs, time, without, yes_no};

const COLUMNS: &[Column<User>] = &[
    ("USER", |user| user.user_id.clone()),
    ("SUPERUSER", |user| yes_no(user.is_superuser)),
    ("DISABLED", |user| yes_no(user.disabled)),
    ("EXPIRES", |user| time(user.expires_at.as_ref())),
    ("HASH", |user| user.hash.clone()),
    ("ATTRIBUTES", |user| pairs(&user.attributes)),
    ("REVISION", |user| user.revision.to_string()),
];
const OPTIONAL_COLUMNS: &[Column<User>] = &[
    STATUS,
    ("BAN", ban),
    CLIENT_ID,
    ("NAMESPACE", |user| user.namespace.clone()),
    GROUPS,
    ("CERTIFICATE", |user| user.certificate_sha256.clone()),
    LAST_LOGIN,
];
const OLD_PASSWORD: Column<User> = ("OLD PASSWORD", overlap);
const OLD_CERTIFICATE: Column<User> = ("OLD CERTIFICATE", overlap);
const CLIENT_ID: Column<User> = ("CLIENT ID", |user| user.client_id.clone());
const GROUPS: Column<User> = ("GROUPS", |user| user.groups.join(", "));
const CREDENTIAL: Column<User> = ("CREDENTIAL", credential);
const STATUS: Column<User> = ("STATUS", status);
const LAST_LOGIN: Column<User> = ("LAST LOGIN", |user| date(user.last_login.as_ref()));

const DETAIL_COLUMNS: &[Column<User>] = &[
    ("UPDATED", |user| time(user.updated_at.as_ref())),
    ("AUTHENTICATOR", |user| user.authenticator.clone()),
    ("CHAIN", |user| user.chain.clone()),
];

fn status(user: &User) -> String {
    match user.status() {
        // Nodes of earlier releases send no status.
        Status::Unspecified if user.disabled => "disabled".to_owned(),
        Status::Unspecified => "enabled".to_owned(),
        status => status.as_str_name().to_ascii_lowercase().replace('_', " "),
    }
}

fn ban(user: &User) -> String {
    let Some(ban) = &user.ban else {
        return String::new();
    };
    let kind = if ban.kind() == Kind::ClientId {
        "client ID"
    } else {
        "user name"
    };
    let mut text = match &ban.until {
        Some(end) => format!("{kind} `{}`, until {}", ban.value, time(Some(end))),
        None => format!("{kind} `{}`, for good", ban.value),
    };
    if !ban.reason.is_empty() {
        text += &format!(": {}", ban.reason);
    }
    text
}

fn overlap(user: &User) -> String {
    let Some(until) = &user.old_password_until else {
        return String::new();
    };
    let usage = if user.uses_old_password {
        "the new one is not in use yet"
    } else {
        "the last login used the new one"
    };
    format!("works until {}; {usage}", time(Some(until)))
}

fn has_certificate(user: &User) -> bool {
    user.hash == "certificate"
}

fn credential(user: &User) -> String {
    if user.certificate_sha256.is_empty() {
        return "any certificate of the CA with this name".to_owned();
    }
    "pinned certificate".to_owned()
}

/// The layout leaves out the columns that no user has a value for.
fn terminal_columns(users: &[User], with_last_login: bool) -> Vec<Column<User>> {
    let mut columns = without(COLUMNS, &["DISABLED", "EXPIRES", "HASH", "ATTRIBUTES", "REVISION"]);
    if !users.iter().any(|user| user.is_superuser) {
        columns = without(&columns, &["SUPERUSER"]);
    }
    columns.insert(1, STATUS);
    if with_last_login {
        columns.push(LAST_LOGIN);
    } else {
        columns.push(("EXPIRES", |user| date(user.expires_at.as_ref())));
    }
    columns.extend([CLIENT_ID, GROUPS]);
    columns
}

/// Scripts rely on the positions of the columns, so a new one goes to the end.
fn all_columns(with_last_login: bool) -> Vec<Column<User>> {
    let mut columns = COLUMNS.to_vec();
    if with_last_login {
        columns.push(LAST_LOGIN);
    }
    columns.extend([STATUS, CLIENT_ID, GROUPS]);
    columns
}

pub(super) fn user_list(found: &ListUsersResponse, with_last_login: bool) -> String {
    let columns = match screen().stdout {
        Some(_) => terminal_columns(&found.users, with_last_login),
        None => all_columns(with_last_login),
    };
    let mut text = list(&columns, &found.users);
    if found.total_size > 0 {
        text += &format!("\n{} of {} users", found.users.len(), found.total_size);
    }
    if !found.next_page_token.is_empty() {
        text += &format!("\nNext page: --page-token {}, all pages: --all", found.next_page_token);
    }
    text
}

pub(super) fn user_details(user: &User) -> String {
    let mut optional = OPTIONAL_COLUMNS.to_vec();
    if user.certificate_sha256.is_empty() {
        optional.push(OLD_PASSWORD);
    } else {
        optional.push(OLD_CERTIFICATE);
    }
    optional.retain(|(_, cell)| !cell(user).is_empty());
    let mut columns = COLUMNS.to_vec();
    if has_certificate(user) {
        columns = brief(&columns, &["HASH"]);
        optional.insert(1, CREDENTIAL);
    }
    columns.extend(optional);
    columns.extend(DETAIL_COLUMNS);
    if user.lock.is_some() {
        columns.extend_from_slice(lock::COLUMNS);
    }

    let mut text = details(&columns, user) + &rule_table(&user.acl);
    if let Some(generated) = &user.generated {
        text += &format!("\n\nPassword (it is not shown again):\n{}", generated.password);
    }
    text
}
