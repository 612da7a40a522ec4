//! Shows and lifts the lock that wrong passwords have put on a name.

use portcullis_client::pb::v1::{UnlockUserRequest, User, UserLock};

use crate::cli::options::{GlobalOptions, NamespaceOption};
use crate::cli::terminal::output::{Column, count, note, time, warn};

pub(super) const COLUMNS: &[Column<User>] = &[
    ("GUESSES", |user| {
        format!("{} in 24 hours", wrong_passwords(user.lock.unwrap_or_default()))
    }),
    ("LOCKED", |user| locked_for(user.lock.unwrap_or_default())),
];

fn wrong_passwords(lock: UserLock) -> String {
    count(lock.wrong_passwords.into(), "wrong password")
}

fn locked_for(lock: UserLock) -> String {
    let mut parts = Vec::new();
    if let Some(end) = &lock.until {
        parts.push(format!("for unknown clients until {}", time(Some(end))));
    }
    if lock.known_clients > 0 {
        let clients = count(lock.known_clients.into(), "client");
        parts.push(format!("for {clients} with too many wrong passwords"));
    }
    if parts.is_empty() {
        return "no".to_owned();
    }
    parts.join(", and ")
}

pub(super) async fn unlock(name: String, namespace: NamespaceOption, global: &GlobalOptions) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let request = UnlockUserRequest {
        user_id: name.clone(),
        namespace: namespace.checked(&client).await?,
    };
    let response = client.users().unlock(request).await?.into_inner();
    warn(&response.warnings);
    global.show(&response, |response| match response.lifted {
        Some(lock) => format!("Unlocked `{name}` ({} forgotten)", wrong_passwords(lock)),
        None => format!("No client has sent a wrong password for `{name}` in the last 24 hours"),
    })?;
    if response.lifted.is_none() {
        note(
            "A dashboard account is unlocked by a new password: see `portcullis operator account update --help`. For an address, see `portcullis address list`.",
        );
    }
    Ok(())
}
