//! The conformance table: users, logins and expected results.

use anyhow::{Context as _, Result, bail, ensure};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::{Decision, Reason, Verdict};
use serde_json::{Value, json};

use super::hashes::{self, PASSWORD};
use super::test_node::{NEXT_USER, TestNode, TestedAuthenticator};
use super::{Server, User};

/// Expected result of the authenticator.
#[derive(Clone, Debug)]
pub enum Expected {
    /// Allowed; the response contains at least these fields (protobuf JSON).
    Allowed(Value),
    /// Denied for this reason, as operators see it.
    Denied(Reason),
    /// Unknown user: the next authenticator decides.
    NotFound,
    /// Skipped.
    Skipped,
    /// Failed for one of these reasons.
    Failed(&'static [Reason]),
}

/// One row of the conformance table.
#[derive(Clone, Debug)]
pub struct Row {
    /// Name in error messages.
    pub name: String,
    /// Overrides for the settings. Rows with equal settings share an authenticator.
    pub settings: Value,
    /// User to store first.
    pub user: Option<User>,
    /// User name of the login.
    pub login: String,
    /// Password of the login.
    pub password: Option<Vec<u8>>,
    /// Expected result.
    pub expected: Expected,
}

impl Row {
    /// A row without a stored user.
    pub fn new(name: impl Into<String>, login: &str, password: &str, expected: Expected) -> Self {
        Self {
            name: name.into(),
            settings: json!({}),
            user: None,
            login: login.into(),
            password: Some(password.as_bytes().to_vec()),
            expected,
        }
    }

    /// Sets the settings.
    pub fn with(self, settings: Value) -> Self {
        Self { settings, ..self }
    }

    /// Sets the stored user.
    pub fn of(self, user: User) -> Self {
        let user = Some(user);
        Self { user, ..self }
    }
}

/// Runs the whole table.
pub async fn check_conformance_table(node: &TestNode, server: &impl Server) -> Result<()> {
    run(node, server, table()).await
}

/// Runs rows and reports all that fail.
pub async fn run(node: &TestNode, server: &impl Server, rows: Vec<Row>) -> Result<()> {
    let mut errors = Vec::new();
    let mut open: Option<(Value, TestedAuthenticator)> = None;
    for row in rows {
        if row.user.as_ref().is_some_and(|user| !server.can_store(user)) {
            continue;
        }
        if let Some(user) = &row.user {
            server.put(user).await.with_context(|| format!("row `{}`", row.name))?;
        }
        let authenticator = match open.take() {
            Some((settings, authenticator)) if settings == row.settings => authenticator,
            other => {
                if let Some((_, authenticator)) = other {
                    node.delete(authenticator).await?;
                }
                let authenticator = node.create_for(server, row.settings.clone(), json!({})).await;
                authenticator.with_context(|| format!("row `{}`", row.name))?
            }
        };
        if let Err(error) = check(node, &authenticator, &row).await {
            errors.push(format!("row `{}`: {error:#}", row.name));
        }
        open = Some((row.settings, authenticator));
    }
    if let Some((_, authenticator)) = open {
        node.delete(authenticator).await?;
    }
    ensure!(errors.is_empty(), "{} rows fail:\n{}", errors.len(), errors.join("\n"));
    Ok(())
}

async fn check(node: &TestNode, authenticator: &TestedAuthenticator, row: &Row) -> Result<()> {
    let explained = node.login(authenticator, &row.login, row.password.as_deref()).await?;
    let decided = node
        .decision(authenticator, &row.login, row.password.as_deref())
        .await?;
    let step = explained.steps.first().context("the chain is empty")?;
    let found = (step.verdict(), step.reason());
    let describe = || format!("{found:?}: {}; decision {:?}", step.detail, decided.decision());
    let is_right = match &row.expected {
        Expected::Allowed(_) => step.verdict() == Verdict::Allowed && decided.decision() == Decision::Allow,
        Expected::Denied(reason) => found == (Verdict::Denied, *reason) && decided.decision() == Decision::Deny,
        Expected::NotFound => step.verdict() == Verdict::NotFound && next_one_decides(row, &decided),
        Expected::Skipped => step.verdict() == Verdict::Skipped && decided.decision() == Decision::Deny,
        Expected::Failed(reasons) => {
            step.verdict() == Verdict::Failed
                && reasons.contains(&step.reason())
                && decided.decision() == Decision::Deny
                && decided.reason() == Reason::BackendUnavailable
        }
    };
    ensure!(is_right, "expected {:?}, found {}", row.expected, describe());
    if let Expected::Allowed(Value::Object(fields)) = &row.expected {
        let response = serde_json::to_value(&decided)?;
        for (field, value) in fields {
            // Default values are missing in the JSON.
            let default = if value.is_boolean() { json!(false) } else { Value::Null };
            let found_value = response.get(field).unwrap_or(&default);
            ensure!(found_value == value, "`{field}` is {found_value} instead of {value}");
        }
    }
    check_story(row, step)?;
    if let Some(password) = row
        .password
        .as_deref()
        .and_then(|password| std::str::from_utf8(password).ok())
    {
        let is_secret = password.len() >= 6 && password != row.login;
        if is_secret && explained.steps.iter().any(|step| step.detail.contains(password)) {
            bail!("the trace shows the password: {}", describe());
        }
    }
    Ok(())
}

/// The step of an allowed login says what was found and how long each phase took, and shows no value.
fn check_story(row: &Row, step: &v1::Step) -> Result<()> {
    if step.verdict() == Verdict::Allowed {
        ensure!(
            step.detail.contains("Found a"),
            "the step does not say what was found: {}",
            step.detail
        );
        let times = [&step.queued, &step.backend, &step.hashing];
        ensure!(times.iter().all(|time| time.is_some()), "a phase has no time: {step:?}");
    }
    let hash = row.user.as_ref().and_then(|user| user.password_hash.as_deref());
    ensure!(
        hash.is_none_or(|hash| hash.len() < 6 || !step.detail.contains(hash)),
        "the trace shows the hash: {}",
        step.detail
    );
    Ok(())
}

fn next_one_decides(row: &Row, decided: &v1::AuthenticateResponse) -> bool {
    let is_known_there = row.login == NEXT_USER && row.password.as_deref() == Some(NEXT_USER.as_bytes());
    (decided.decision() == Decision::Allow) == is_known_there
}

fn table() -> Vec<Row> {
    let mut rows = Vec::new();
    for (number, kind) in hashes::kinds().into_iter().enumerate() {
        let user = User {
            name: format!("user of kind {number}"),
            password_hash: Some(kind.hash),
            salt: kind.salt.map(str::to_owned),
            ..User::default()
        };
        let login = user.name.clone();
        let allowed = Expected::Allowed(json!({}));
        rows.push(
            Row::new(format!("{}: right", kind.name), &login, PASSWORD, allowed)
                .of(user)
                .with(kind.settings.clone()),
        );
        for wrong in ["pa55", ""] {
            let denied = Expected::Denied(Reason::BadUsernameOrPassword);
            rows.push(Row::new(format!("{}: wrong", kind.name), &login, wrong, denied).with(kind.settings.clone()));
        }
    }
    rows.extend(plain_rows());
    rows.extend(weak_rows());
    rows
}

/// Rows with plain passwords.
fn plain_rows() -> Vec<Row> {
    let known = |name: &str| User::new(name, "secret word");
    let wrong = || Expected::Denied(Reason::BadUsernameOrPassword);
    let allowed = |response: Value| Expected::Allowed(response);
    let mut rows = vec![
        Row::new(
            "unknown: the next one decides",
            "unknown",
            "secret word",
            Expected::NotFound,
        ),
        Row::new(
            "unknown: the next one lets in",
            NEXT_USER,
            NEXT_USER,
            Expected::NotFound,
        ),
        Row {
            password: None,
            ..Row::new("no password", "ada", "", Expected::Skipped)
        }
        .of(known("ada")),
        Row::new("ordinary", "ada", "secret word", allowed(json!({"isSuperuser": false}))),
        Row::new("a password in other letters", "ada", "SECRET WORD", wrong()),
        Row {
            password: Some(b"\xff\xfe\0".to_vec()),
            ..Row::new("a password that is no text", "ada", "", wrong())
        },
        Row::new("NULL hash", "null hash", "", wrong()).of(User {
            password_hash: None,
            ..known("null hash")
        }),
        Row::new("NULL hash, any password", "null hash", "null", wrong()).of(User {
            password_hash: None,
            ..known("null hash")
        }),
        Row::new("empty hash", "empty hash", "", wrong()).of(User {
            password_hash: Some(String::new()),
            ..known("empty hash")
        }),
        Row::new(
            "all there is",
            "all there is",
            "secret word",
            allowed(json!({
                "isSuperuser": true,
                "clientAttrs": {"tns": "acme"},
                "expireAt": "2100-01-01T00:00:00+00:00",
                "clientIdOverride": "other",
                "acl": [
                    {"permission": "allow", "action": "publish", "topic": "a/b"},
                    {"permission": "deny", "action": "all", "topic": "#"},
                    {"permission": "deny", "action": "all", "topic": "$SYS/#"},
                    {"permission": "deny", "action": "all", "topic": "$topics"},
                ],
            })),
        )
        .of(User {
            is_superuser: Some("1".into()),
            client_attrs: Some(json!({"tns": "acme"})),
            expire_at: Some(4_102_444_800),
            acl: Some(json!({"pub": ["a/b"]})),
            clientid_override: Some("other".into()),
            ..known("all there is")
        }),
        Row::new(
            "over",
            "over",
            "secret word",
            Expected::Denied(Reason::CredentialExpired),
        )
        .of(User {
            expire_at: Some(1_000_000_000),
            ..known("over")
        }),
        Row::new(
            "rules that are none",
            "bad rules",
            "secret word",
            Expected::Failed(&[Reason::BackendBadResponse]),
        )
        .of(User {
            acl: Some(json!(5)),
            ..known("bad rules")
        }),
    ];
    for (value, is_superuser) in [
        ("true", true),
        ("1", true),
        ("7", true),
        ("0", false),
        ("false", false),
        ("TRUE", false),
        ("yes", false),
        ("", false),
    ] {
        let name = format!("is_superuser `{value}`");
        let response = allowed(json!({"isSuperuser": is_superuser}));
        rows.push(Row::new(&name, &name, "secret word", response).of(User {
            is_superuser: Some(value.into()),
            ..known(&name)
        }));
    }
    let plain = json!({"password_hash_algorithm": {"name": "plain", "salt_position": "disable"}});
    rows.into_iter().map(|row| row.with(plain.clone())).collect()
}

fn weak_rows() -> Vec<Row> {
    let user = User::new("weak", hashes::WEAK);
    let settings = |legacy: bool| json!({"password_hash_algorithm": "bcrypt", "allow_legacy_hashes": legacy});
    vec![
        Row::new(
            "weak hash",
            "weak",
            PASSWORD,
            Expected::Denied(Reason::CredentialExpired),
        )
        .of(user)
        .with(settings(false)),
        Row::new(
            "weak hash that is allowed",
            "weak",
            PASSWORD,
            Expected::Allowed(json!({})),
        )
        .with(settings(true)),
        Row::new(
            "weak hash, wrong password",
            "weak",
            "x",
            Expected::Denied(Reason::BadUsernameOrPassword),
        )
        .with(settings(true)),
    ]
}
