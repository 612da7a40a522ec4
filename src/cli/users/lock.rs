//! Shows and lifts the lock that wrong passwords have put on a name.

use portcullis_client::pb::v1::{UnlockUserRequest, User, UserLock};

use crate::cli::options::{GlobalOptions, NamespaceOption};
use crate::cli::output::{Column, count, join, note, time, warn};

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
    let unknown = lock
        .until
        .map(|end| format!("for unknown clients until {}", time(Some(&end))));
    let known = (lock.known_clients > 0).then(|| {
        format!(
            "for {} with too many wrong passwords",
            count(lock.known_clients.into(), "client")
        )
    });
    match [unknown, known] {
        [None, None] => "no".to_owned(),
        parts => join(", and ", &parts.map(Option::unwrap_or_default)),
    }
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
