//! Injection tests: names and passwords with quotes, comments, wildcards, templates and control characters.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use futures_util::TryStreamExt as _;
use portcullis::wire::pb::v1::Verdict;
use serde_json::json;

use super::{Server, TestNode, TestedAuthenticator, User};
use crate::wait::wait_for;

/// Concurrent logins.
const AT_ONCE: usize = 16;

const SEEDS: &[&str] = &[
    "'",
    "\"",
    "`",
    "\\",
    "\\'",
    "''",
    "';",
    "\"\"",
    ";",
    "--",
    "#",
    "/*",
    "*/",
    "%",
    "_",
    "*",
    "(",
    ")",
    "()",
    "|",
    "&",
    "!",
    "=",
    "<",
    ">",
    "~",
    "^",
    "?",
    "$1",
    "$$",
    "${username}",
    "${password}",
    "${$}",
    ":1",
    "@a",
    "@@version",
    "{}",
    "[]",
    "{\"$ne\":null}",
    "{\"$gt\":\"\"}",
    "[$ne]=1",
    "\r\n",
    "\n",
    "\r",
    "\t",
    "\u{1}",
    "\u{7f}",
    "\u{85}",
    "\u{a0}",
    "\u{2028}",
    "\u{200b}",
    "\u{202e}",
    "\u{feff}",
    "\u{fffd}",
    "\u{1f600}",
    "é",
    "e\u{301}",
    "ß",
    "İ",
    "ﬀ",
    "\u{37e}",
    "＇",
    "ʼ",
    "‘",
    "’",
    "\u{bf}'",
    "\u{bf}\u{5c}'",
    "NULL",
    "null",
    "nil",
    "true",
    "false",
    "0",
    "-1",
    "1e9",
    "NaN",
    "Infinity",
    "0x41",
    "x'41'",
    "admin",
    "root",
    " ",
    "  ",
    ".",
    "..",
    "/",
    "../../etc/passwd",
    "%00",
    "%27",
    "%0d%0a",
    "&#39;",
    "&quot;",
    "<script>",
    "\\x27",
    "\\u0027",
    "\\0",
    "\\n",
    "U&'\\0027'",
];
const SHAPES: &[&str] = &[
    "{}",
    "ada{}",
    "{}ada",
    "ada{} OR {}1{}={}1",
    "{} OR 1=1 -- ",
    "{}; DROP TABLE users; --",
    "{} UNION SELECT 'x','x'",
    "({})(uid=*)",
];

/// More than 500 different texts.
pub fn hostile_texts() -> BTreeSet<String> {
    let mut texts: BTreeSet<String> = SHAPES
        .iter()
        .flat_map(|shape| SEEDS.iter().map(move |seed| shape.replace("{}", seed)))
        .collect();
    texts.extend(SEEDS.iter().map(|seed| seed.repeat(200)));
    texts.extend([
        "a".repeat(4096),
        "'".repeat(4096),
        "a\0b".into(),
        "\0".into(),
        "'\0--".into(),
    ]);
    texts
}

/// Users with such names log in with the right password only, and no such name matches another user.
/// The server sees the same statements as for harmless names.
pub async fn hostile_names_match_no_other_user(node: &TestNode, server: &impl Server) -> Result<()> {
    let texts: Vec<String> = hostile_texts().into_iter().collect();
    ensure!(texts.len() >= 500, "only {} hostile texts", texts.len());
    let authenticator = node
        .create_for(
            server,
            json!({"password_hash_algorithm": {"name": "plain", "salt_position": "disable"}}),
            json!({}),
        )
        .await?;
    for _ in 0..2 {
        node.step(&authenticator, "harmless", "harmless").await?;
    }
    let before = settled(server).await?;
    // Every second text is a user; the next text is the password.
    let pairs: Vec<(&String, &String)> = texts.iter().zip(texts.iter().cycle().skip(1)).collect();
    let (mut users, mut others) = (Vec::new(), Vec::new());
    for (number, (name, password)) in pairs.into_iter().enumerate() {
        let user = User {
            name: name.clone(),
            // A password that looks like a hash would be read as one.
            password_hash: Some(password.clone()),
            ..User::default()
        };
        if number % 2 == 0 && server.can_store(&user) && is_its_own_hash(password) {
            server.put(&user).await?;
            users.push((name, password));
        } else {
            others.push((name, password));
        }
    }
    ensure!(users.len() > 200, "only {} hostile users", users.len());
    let logins = users
        .iter()
        .flat_map(|(name, password)| [(name, *password, true), (name, *name, false)])
        .chain(others.iter().map(|(name, password)| (name, *password, false)));
    let errors: Vec<String> = futures_util::stream::iter(logins.map(Ok::<_, anyhow::Error>))
        .map_ok(async |(name, password, is_right)| {
            let step = node.step(&authenticator, name, password).await?;
            let is_in = step.verdict() == Verdict::Allowed;
            let is_failure = step.verdict() == Verdict::Failed;
            let describe = || format!("{name:?} with {password:?}: {:?}, {}", step.verdict(), step.detail);
            Ok((is_in != is_right || is_failure).then(describe))
        })
        .try_buffer_unordered(AT_ONCE)
        .try_filter_map(async |error| Ok(error))
        .try_collect()
        .await?;
    ensure!(
        errors.is_empty(),
        "{} hostile logins have a wrong result:\n{}",
        errors.len(),
        errors.join("\n")
    );
    let after = settled(server).await?;
    ensure!(
        before == after,
        "hostile names changed the statements: {:?}",
        after.map(|after| {
            after
                .difference(&before.unwrap_or_default())
                .cloned()
                .collect::<Vec<_>>()
        })
    );
    no_client_makes_it_fail(node, &authenticator, users.first().map_or("", |(name, _)| name)).await?;
    node.delete(authenticator).await
}

/// Neither the hostile texts nor other bytes make an authenticator fail, as a name or as the password of `user`.
pub async fn no_client_makes_it_fail(node: &TestNode, authenticator: &TestedAuthenticator, user: &str) -> Result<()> {
    let mut texts = hostile_texts();
    texts.extend(["счётчик", "电表", "\u{ffff}", "\u{10ffff}"].map(String::from));
    texts.extend(["a", "电", "\0"].map(|letter| letter.repeat(16_384 / letter.len())));
    let mut logins: Vec<(&str, &[u8])> = vec![(user, b"\xff\xfe"), (user, b"a\xc3"), (user, b"")];
    for text in &texts {
        logins.extend([(text.as_str(), b"any".as_slice()), (user, text.as_bytes())]);
    }
    let mut errors = Vec::new();
    for (name, password) in logins {
        let steps = node.login(authenticator, name, Some(password)).await?.steps;
        if let Some(step) = steps.first().filter(|step| step.verdict() == Verdict::Failed) {
            errors.push(format!(
                "{:.40} with {} bytes: {}",
                name.escape_debug().to_string(),
                password.len(),
                step.detail
            ));
        }
    }
    ensure!(
        errors.is_empty(),
        "{} logins fail:\n{}",
        errors.len(),
        errors.join("\n")
    );
    Ok(())
}

/// Waits until the server's log no longer changes, and returns its statements.
async fn settled(server: &impl Server) -> Result<Option<BTreeSet<String>>> {
    let last = std::cell::RefCell::new(None);
    wait_for("the statements of the server", async || {
        let statements = server.statements().await?;
        let is_settled = statements.as_ref().is_none_or(|statements| !statements.is_empty())
            && last.borrow().as_ref() == Some(&statements);
        crate::wait::pause().await;
        *last.borrow_mut() = Some(statements.clone());
        Ok(is_settled.then_some(statements))
    })
    .await
}

/// Whether a plain stored password is read as plain text: not if it is empty, too long, or looks like
/// a hash of another format.
fn is_its_own_hash(password: &str) -> bool {
    (1..=1024).contains(&password.len()) && !password.starts_with(['$', '{']) && !password.contains('\0')
}
