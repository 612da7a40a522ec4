//! Converts query templates to statements with parameters.

use portcullis_model::auth::Credentials;

use super::tokens::{SqlDialect, SqlTokenKind};
use crate::lookups::template::{Placeholder, Template, TemplatePart};

/// A statement with its placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SqlStatement {
    /// Text before, between and after the parameters.
    pieces: Vec<String>,
    placeholders: Vec<Placeholder>,
    text: String,
    /// The template without its comments.
    pub(super) code: String,
}

impl SqlStatement {
    /// Parses a template. A quoted placeholder (`'${username}'`) becomes a parameter without quotes. Quotes that contain
    /// other text too are refused, because nothing can be bound there. Comments stay as they are.
    pub(crate) fn parse(text: &str, dialect: SqlDialect) -> Result<Self, String> {
        // Checks the limits.
        Template::parse(text, |_| true)?;
        let mut statement = Self::default();
        let mut piece = String::new();
        for token in dialect.tokens(text) {
            let is_comment = token.kind == SqlTokenKind::Comment;
            statement.code.push_str(if is_comment { " " } else { token.text });
            if let Some(placeholder) = token.placeholder() {
                statement.placeholders.push(placeholder);
                statement.pieces.push(std::mem::take(&mut piece));
            } else if is_comment {
                piece.push_str(token.text);
            } else {
                for part in Template::parse_strictly(token.text)?.parts() {
                    match part {
                        TemplatePart::Text(text) => piece.push_str(text),
                        TemplatePart::Value(placeholder) => return Err(quote_error(placeholder)),
                    }
                }
            }
        }
        statement.pieces.push(piece);
        statement.text = statement.with_parameters(|number| match dialect {
            SqlDialect::PostgreSql => format!("${number}"),
            SqlDialect::MySql => "?".to_owned(),
        });
        Ok(statement)
    }

    /// Whether the statement calls a stored procedure.
    pub(super) fn is_call(&self) -> bool {
        let first = self.code.trim_start().get(..4);
        first.is_some_and(|word| word.eq_ignore_ascii_case("call"))
    }

    /// The statement with parameter markers.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Placeholders in order.
    pub(crate) fn placeholders(&self) -> &[Placeholder] {
        &self.placeholders
    }

    /// The statement with custom text for each parameter (counted from 1).
    pub(crate) fn with_parameters(&self, parameter: impl Fn(usize) -> String) -> String {
        let mut text = String::new();
        for (number, piece) in self.pieces.iter().enumerate() {
            if number > 0 {
                text.push_str(&parameter(number));
            }
            text.push_str(piece);
        }
        text
    }

    /// Values of a client; missing ones are empty. `None` if one is not UTF-8, so that no user matches.
    pub(crate) fn values(&self, credentials: &Credentials) -> Option<Vec<String>> {
        let value = |placeholder: &Placeholder| {
            let value = placeholder.value(credentials).unwrap_or_default();
            String::from_utf8(value.into_owned()).ok()
        };
        self.placeholders.iter().map(value).collect()
    }
}

fn quote_error(placeholder: &Placeholder) -> String {
    let name = placeholder.name();
    format!(
        "has `${{{name}}}` in quotes with other text, where it cannot be a parameter: join them in SQL, such as \
         CONCAT('a', ${{{name}}})"
    )
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Credentials, Secret};
    use proptest::prelude::{any, proptest};

    use super::{SqlDialect, SqlStatement};

    fn text(template: &str, dialect: SqlDialect) -> Result<String, String> {
        SqlStatement::parse(template, dialect).map(|statement| statement.text().to_owned())
    }

    #[test]
    fn placeholders_become_parameters_with_or_without_quotes() {
        for template in [
            "SELECT a FROM u WHERE n = ${username} AND c=${clientid}",
            "SELECT a FROM u WHERE n = '${username}' AND c='${.clientid}'",
            "SELECT a FROM u WHERE n = \"${username}\" AND c=\"${clientid}\"",
        ] {
            let postgres = text(template, SqlDialect::PostgreSql).unwrap();
            assert_eq!(postgres, "SELECT a FROM u WHERE n = $1 AND c=$2");
            assert_eq!(
                text(template, SqlDialect::MySql).unwrap(),
                "SELECT a FROM u WHERE n = ? AND c=?"
            );
        }
        let twice = "SELECT ${username}, ${username}, 'it''s', \"a\"\"b\", '' LIMIT 1";
        assert_eq!(
            text(twice, SqlDialect::PostgreSql).unwrap(),
            "SELECT $1, $2, 'it''s', \"a\"\"b\", '' LIMIT 1"
        );
        assert_eq!(
            text("SELECT '${$}1', 5", SqlDialect::PostgreSql).unwrap(),
            "SELECT '$1', 5"
        );
        assert_eq!(text("${username}${clientid}", SqlDialect::MySql).unwrap(), "??");
        assert_eq!(text("'${username}'", SqlDialect::MySql).unwrap(), "?");
    }

    #[test]
    fn a_placeholder_that_shares_its_quotes_is_refused() {
        for template in [
            "SELECT 'mqtt:${username}'",
            "SELECT '${username}:'",
            "SELECT '${username}${clientid}'",
            "SELECT '%${username}%'",
            "SELECT 'it''${username}'",
            "SELECT '${username}",
            "SELECT `${username}`",
            "SELECT 'a\\'${username}'",
        ] {
            let refused = text(template, SqlDialect::MySql);
            assert!(refused.is_err(), "{template}: {refused:?}");
        }
        let why = text("SELECT 'mqtt:${username}'", SqlDialect::PostgreSql).unwrap_err();
        assert!(why.contains("`${username}`") && why.contains("CONCAT"));
        assert!(text("SELECT E'\\'${username}'", SqlDialect::PostgreSql).is_err());
        // Here the backslash is a normal character, so the quotes are closed before the placeholder.
        assert_eq!(
            text("SELECT '\\', ${username}", SqlDialect::PostgreSql).unwrap(),
            "SELECT '\\', $1"
        );
    }

    #[test]
    fn quotes_and_placeholders_in_comments_mean_nothing() {
        for (dialect, before, parameter) in [
            (SqlDialect::PostgreSql, "--the device's row, by ${user}\n", "$1"),
            (SqlDialect::PostgreSql, "/* a /* \"b */ it's ${username} */", "$1"),
            (
                SqlDialect::PostgreSql,
                "$$it's$$ || $a$ $$ -- $a$ || a$b$ #> '--' ||",
                "$1",
            ),
            (SqlDialect::MySql, "-- the device's row\n# by ${username}'s name\n", "?"),
            (SqlDialect::MySql, "/* a /* it's */ 1--1 + '#' +", "?"),
            (SqlDialect::MySql, "/*!50000", "?"),
        ] {
            let found = text(&format!("SELECT {before} '${{username}}'"), dialect);
            assert_eq!(found, Ok(format!("SELECT {before} {parameter}")));
        }
        assert!(text("SELECT $$${username}$$", SqlDialect::PostgreSql).is_err());
    }

    #[test]
    fn an_unknown_placeholder_is_refused() {
        assert!(
            text("SELECT ${user}", SqlDialect::MySql)
                .unwrap_err()
                .contains("${user}")
        );
    }

    #[test]
    fn values_that_are_not_text_match_no_user() {
        let statement = SqlStatement::parse("SELECT ${username}, ${password}, ${zone}", SqlDialect::MySql).unwrap();
        let mut client = Credentials {
            username: "a'b".to_owned(),
            password: Some(Secret::new("p")),
            ..Credentials::default()
        };
        assert_eq!(statement.values(&client).unwrap(), ["a'b", "p", ""]);
        client.password = Some(Secret::new(b"\xff".as_slice()));
        assert!(statement.values(&client).is_none());
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in any::<String>(), quotes in "['\"`\\\\$a{}]{0,20}(\\$\\{username\\}['\"`\\\\]?){0,3}") {
            for dialect in [SqlDialect::PostgreSql, SqlDialect::MySql] {
                let _read = SqlStatement::parse(&text, dialect);
                let _read = SqlStatement::parse(&quotes, dialect);
            }
        }
    }
}
