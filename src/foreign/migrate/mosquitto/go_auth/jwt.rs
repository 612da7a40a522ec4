//! go-auth's backend `jwt`. Its clients send their token as the user name.

use serde_json::json;

use super::backend::{GoAuthBackend, merged};
use super::http::{self, ClientProof};
use super::{backends, sql};
use crate::apply_files::AuthenticatorEntry;
use crate::migrate::MigrationOutput;
use crate::migrate::mosquitto::convert::ChainDraft;

pub(super) fn convert(
    options: GoAuthBackend<'_>,
    draft: &mut ChainDraft,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    let why = match options.option("mode") {
        _ if !options.reach.logins || !options.reach.topics => "a file of Mosquitto decides in its place",
        Some("remote") if options.is_on("parse_token") => {
            "`jwt_parse_token` makes both the broker and the service check a login"
        }
        Some("remote") => {
            output.loss("A client with a valid token no longer needs to send some password beside it.")?;
            return http::convert(options, ClientProof::Token, draft, output);
        }
        Some("local") if backends(options.settings).count() > 1 => {
            "its users would get the topics of the users with the same names in the other backends"
        }
        Some("local") => return convert_local(options, draft, output),
        _ => "only the modes `remote` and `local` are converted",
    };
    output.loss(format!(
        "go-auth's backend `jwt` is left out, because {why}. Add an authenticator with `username_claim`, and rules."
    ))
}

/// One authenticator cannot check both a token and a table. So a first source denies the topics of users that the table lacks.
fn convert_local(
    options: GoAuthBackend<'_>,
    draft: &mut ChainDraft,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    let (database, prefix) = match options.option("db") {
        Some("mysql") => (sql::MYSQL, "jwt_mysql"),
        _ => (sql::POSTGRES, "jwt_pg"),
    };
    let replacement = database.rule_sources(GoAuthBackend { prefix, ..options }, output)?;
    let count = database.query(options.required("userquery")?);
    let query = format!(
        "SELECT 'deny' AS permission, 'all' AS action, topic FROM (SELECT '#' AS topic UNION SELECT '$SYS/#') AS topics WHERE COALESCE(({count}), 0) < 1"
    );
    let settings = merged(&replacement.connection, json!({"query": query}));
    draft.chain.sources.push(AuthenticatorEntry::rule_source(
        "jwt-unknown-users".to_owned(),
        replacement.backend,
        settings,
    ));

    if options.is_asked("user") {
        let claim = if options.option("userfield") == Some("Username") {
            "username"
        } else {
            "sub"
        };
        let settings = json!({
            "from": "username", "algorithm": "hmac-based", "secret": options.required("secret")?, "username_claim": claim, "leeway": "0s",
        });
        draft.clients.has_others = true;
        draft.chain.authenticators.push(AuthenticatorEntry {
            needs_review: Some("it admits more tokens than go-auth"),
            ..AuthenticatorEntry::new("jwt", "", settings)
        });
        output.loss(
            "`apply` refuses the authenticator `jwt` until you remove its line `needs_review`. Unlike in go-auth, a valid token logs in even if \
             `jwt_userquery` does not find its user, and is then denied its topics. The claims `is_superuser` and `acl` now give rights.",
        )?;
    }
    draft.chain.allows_no_match |= options.is_asked("acl") && replacement.topics.is_none();
    options.replace(replacement, draft, output)
}
