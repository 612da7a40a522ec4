//! go-auth's backends `postgres` and `mysql`.

use portcullis_backends::query_around_scalar;
use serde_json::json;

use super::backend::{GoAuthBackend, Replacement};
use crate::migrate::MigrationOutput;
use crate::migrate::mosquitto::convert::ChainDraft;

/// What differs between the two backends.
pub(super) struct SqlBackend {
    /// The name of the backend in Portcullis.
    backend: &'static str,
    default_port: &'static str,
    /// The values of `sslmode` that turn TLS off. `None` stands for a missing option.
    modes_without_tls: &'static [Option<&'static str>],
    /// Replaces the marks of the parameters in a query.
    with_placeholders: fn(&str) -> String,
}

pub(super) const POSTGRES: SqlBackend = SqlBackend {
    backend: "postgresql",
    default_port: "5432",
    modes_without_tls: &[Some("disable")],
    with_placeholders: |query| query.replace("$1", "${username}").replace("$2", "${acc}"),
};

pub(super) const MYSQL: SqlBackend = SqlBackend {
    backend: "mysql",
    default_port: "3306",
    modes_without_tls: &[None, Some("false")],
    with_placeholders: |query| query.replacen('?', "${username}", 1).replacen('?', "${acc}", 1),
};

pub(super) fn convert(
    database: &SqlBackend,
    options: GoAuthBackend<'_>,
    draft: &mut ChainDraft,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    let mut replacement = database.rule_sources(options, output)?;
    if options.is_asked("user") {
        // The column of go-auth's query can have any name, so an outer query names it.
        let query = database.query(options.required("userquery")?);
        replacement.login = Some(json!({"query": query_around_scalar(&query)}));
    }
    draft.chain.allows_no_match |= options.is_asked("acl") && replacement.topics.is_none();
    options.replace(replacement, draft, output)
}

impl SqlBackend {
    pub(super) fn query(&self, original: &str) -> String {
        (self.with_placeholders)(original.trim_end_matches(';'))
    }

    pub(super) fn rule_sources(
        &self,
        options: GoAuthBackend<'_>,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<Replacement> {
        for name in ["sslrootcert", "sslcert", "sslkey"] {
            if let Some(option) = options.settings.option(&format!("{}_{name}", options.prefix)) {
                output.loss(format!(
                    "{}: `{}` is left out; add certificates as docs/authenticators.md shows.",
                    option.place, option.name
                ))?;
            }
        }
        let ssl = match options.option("sslmode") {
            mode if self.modes_without_tls.contains(&mode) => json!({"enable": false}),
            Some("require" | "skip-verify" | "preferred") => json!({"enable": true, "verify": "verify_none"}),
            Some("verify-ca") => json!({"enable": true, "verify": "verify_ca"}),
            _ => json!({"enable": true, "verify": "verify_peer"}),
        };
        let source =
            |option, format: &str| Some(json!({"format": format, "query": self.query(options.option(option)?)}));
        Ok(Replacement {
            backend: self.backend,
            connection: json!({
                "server": options.server(self.default_port),
                "database": options.required("dbname")?,
                "username": options.required("user")?,
                "password": options.option("password"),
                "ssl": ssl,
            }),
            superusers: source("superquery", "go_auth_superuser"),
            topics: source("aclquery", "go_auth"),
            ..Replacement::default()
        })
    }
}
