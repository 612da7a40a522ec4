//! Formats users. Fields that a user does not have are left out.

use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::user::Status;
use portcullis_client::pb::v1::{ListUsersResponse, User};

use super::lock;
use crate::cli::output::{Column, brief, date, details, list, pairs, time, yes_no};
use crate::cli::rules::rule_table;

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
    ("CLIENT ID", |user| user.client_id.clone()),
    ("NAMESPACE", |user| user.namespace.clone()),
    ("GROUPS", |user| user.groups.join(", ")),
    ("CERTIFICATE", |user| user.certificate_sha256.clone()),
    LAST_LOGIN,
];
const OLD_PASSWORD: Column<User> = ("OLD PASSWORD", overlap);
const OLD_CERTIFICATE: Column<User> = ("OLD CERTIFICATE", overlap);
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

pub(super) fn user_list(found: &ListUsersResponse, with_last_login: bool) -> String {
    let mut columns = brief(COLUMNS, &["DISABLED", "ATTRIBUTES", "REVISION"]);
    if with_last_login {
        columns = brief(&columns, &["EXPIRES", "HASH", "SUPERUSER"]);
        columns.push(LAST_LOGIN);
    }
    // Scripts rely on the positions of the other columns.
    columns.push(STATUS);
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
    let mut columns = [COLUMNS, &optional, DETAIL_COLUMNS].concat();
    if user.lock.is_some() {
        columns.extend_from_slice(lock::COLUMNS);
    }

    let mut text = details(&columns, user) + &rule_table(&user.acl);
    if let Some(generated) = &user.generated {
        text += &format!("\n\nPassword (it is not shown again):\n{}", generated.password);
    }
    text
}
