//! Makes a query return the stored name of the client, so that its spelling can be checked (see [`crate::spelling`]).
//!
//! Each comparison such as `login = ${username}` in the outer `WHERE` adds a column, which has the value of `login` if the comparison is
//! true. The query finds the same rows as before.

use portcullis_model::auth::Credentials;
use serde_json::{Map, Value};

use super::tokens::{SqlDialect, SqlToken, SqlTokenKind};
use crate::spelling::{NAMES, StoredName};
use crate::template::Placeholder;

/// The added columns have this name and a number.
const COLUMN_PREFIX: &str = "portcullis_name_";
const MAX_COLUMNS: usize = 8;
/// Functions around one side of a comparison.
const MAX_FUNCTIONS: usize = 3;
const CASE_FUNCTIONS: [&str; 4] = ["lower", "upper", "lcase", "ucase"];
const AFTER_WHERE: [&str; 10] = [
    "group", "having", "window", "order", "limit", "offset", "fetch", "for", "lock", ";",
];
const AGGREGATES: [&str; 12] = [
    "any_value",
    "avg",
    "bit_and",
    "bit_or",
    "bool_and",
    "bool_or",
    "count",
    "every",
    "group_concat",
    "max",
    "min",
    "sum",
];

/// The columns that are added to a query.
#[derive(Clone, Debug, Default)]
pub(super) struct NameColumns {
    /// What each column was compared with.
    pub(super) placeholders: Vec<Placeholder>,
    /// Whether the query itself ignores the case of a name, as with `LOWER(${username})`.
    pub(super) ignores_case: bool,
}

/// A token outside of subqueries.
struct OuterToken<'q> {
    token: SqlToken<'q>,
    /// The number of parentheses around the token.
    depth: usize,
}

/// A comparison of a column with a name of the client.
struct Comparison<'q> {
    text: &'q str,
    column: &'q str,
    placeholder: Placeholder,
    ignores_case: bool,
}

impl Comparison<'_> {
    /// The SQL for the value of the column in a row for which the comparison is true.
    fn stored_name_expression(&self, dialect: SqlDialect, is_grouped: bool) -> String {
        let Self { text, column, .. } = self;
        let name = match dialect {
            // `CONCAT` gives the text of any type.
            SqlDialect::MySql => format!("CONCAT({column})"),
            // PostgreSQL has no `MIN` for some types.
            SqlDialect::PostgreSql if is_grouped => format!("CAST({column} AS text)"),
            SqlDialect::PostgreSql => (*column).to_owned(),
        };
        let value = format!("CASE WHEN {text} THEN {name} END");
        if is_grouped { format!("MIN({value})") } else { value }
    }
}

/// One side of a comparison: a column or a placeholder, with functions around it.
struct Operand<'q> {
    text: &'q str,
    /// The text without the functions.
    inner: &'q str,
    placeholder: Option<Placeholder>,
    changes_case: bool,
}

impl NameColumns {
    /// Returns the template with the added columns. `None` if it has no such comparison, or a form to which no column can be added.
    pub(super) fn add_to(query: &str, dialect: SqlDialect) -> Option<(String, Self)> {
        let tokens = outer_tokens(query, dialect);
        let first = tokens.first()?.token;
        let has = |words: &[&str]| tokens.iter().any(|outer| outer.token.is(words));
        if !first.is(&["select", "with"]) || has(&["union", "intersect", "except", "into", "over"]) {
            return None;
        }
        let (_, select) = split_at_word(&tokens, &["select"])?;
        let (outputs, from) = split_at_word(select, &["from"])?;
        let (_, conditions) = split_at_word(from, &["where"])?;
        let (conditions, _) = split_at_word(conditions, &AFTER_WHERE).unwrap_or((conditions, &[]));
        let is_grouped = split_at_word(from, &["group"]).is_some() || outputs.windows(2).any(is_aggregate);

        let (head, tail) = query.split_at(from.first()?.token.start);
        let mut added = String::new();
        let mut columns = Self::default();
        let comparisons = (0..conditions.len()).filter_map(|at| comparison(query, conditions.get(at..)?));
        for (number, comparison) in comparisons.take(MAX_COLUMNS).enumerate() {
            let value = comparison.stored_name_expression(dialect, is_grouped);
            added.push_str(&format!(", {value} AS {COLUMN_PREFIX}{number} "));
            columns.placeholders.push(comparison.placeholder);
            columns.ignores_case |= comparison.ignores_case;
        }
        if added.is_empty() {
            return None;
        }
        Some(([head, &added, tail].concat(), columns))
    }

    /// Removes the names from a row. Without added columns, those named `username` and `clientid` count, if they are among `inputs`.
    pub(super) fn take(
        &self,
        row: &mut Map<String, Value>,
        inputs: &[Placeholder],
        credentials: &Credentials,
    ) -> Vec<StoredName> {
        let mut take = |column: &str| match row.shift_remove(column)? {
            Value::String(text) => Some(text),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        };
        let mut names = Vec::new();
        for (number, placeholder) in self.placeholders.iter().cloned().enumerate() {
            names.extend(take(&format!("{COLUMN_PREFIX}{number}")).map(|text| StoredName { placeholder, text }));
        }
        for placeholder in &NAMES {
            let is_needed = inputs.contains(placeholder) && !names.iter().any(|name| name.placeholder == *placeholder);
            let text = take(&placeholder.name());
            if is_needed && let Some(text) = text {
                names.extend(StoredName::if_similar(placeholder, &text, credentials));
            }
        }
        names
    }
}

/// Whether a column of a result has a stored name.
pub(crate) fn is_name_column(column: &str) -> bool {
    column.starts_with(COLUMN_PREFIX) || matches!(column, "username" | "clientid")
}

/// Leaves out spaces, comments, and what is between the parentheses of subqueries.
fn outer_tokens(query: &str, dialect: SqlDialect) -> Vec<OuterToken<'_>> {
    let mut tokens = dialect.tokens(query);
    tokens.retain(|token| !matches!(token.kind, SqlTokenKind::Space | SqlTokenKind::Comment));
    let mut outer = Vec::new();
    let mut depth = 0_usize;
    let mut subquery_depth = None::<usize>;
    for token in tokens {
        if token.is(&[")"]) {
            depth = depth.saturating_sub(1);
            subquery_depth = subquery_depth.filter(|inner| *inner <= depth);
        } else if depth > 0 && token.is(&["select", "insert", "update", "delete"]) {
            subquery_depth = subquery_depth.or(Some(depth));
        }
        if subquery_depth.is_none() {
            outer.push(OuterToken { token, depth });
        }
        if token.is(&["("]) {
            depth += 1;
        }
    }
    outer
}

/// Splits before the first of these keywords outside of parentheses.
fn split_at_word<'t, 'q>(
    tokens: &'t [OuterToken<'q>],
    words: &[&str],
) -> Option<(&'t [OuterToken<'q>], &'t [OuterToken<'q>])> {
    // `u.group` is a column, and `IS DISTINCT FROM` an operator.
    let mut can_be_keyword = true;
    for (index, outer) in tokens.iter().enumerate() {
        if can_be_keyword && outer.depth == 0 && outer.token.is(words) {
            return Some(tokens.split_at(index));
        }
        can_be_keyword = !outer.token.is(&[".", "distinct", "as"]);
    }
    None
}

fn is_aggregate(pair: &[OuterToken<'_>]) -> bool {
    let [name, next] = pair else {
        return false;
    };
    let name = name.token.text.to_ascii_lowercase();
    next.token.is(&["("]) && (AGGREGATES.contains(&name.as_str()) || name.ends_with("agg"))
}

/// Reads a whole condition after the first token.
fn comparison<'q>(query: &'q str, tokens: &[OuterToken<'q>]) -> Option<Comparison<'q>> {
    let start = after(tokens, &["where", "and", "or", "("])?;
    let (left, rest) = operand(query, start)?;
    let is_ilike = after(rest, &["ilike"]).is_some();
    let (right, rest) = operand(query, after(rest, &["=", "like", "ilike"])?)?;
    if !rest.is_empty() && after(rest, &["and", "or", ")"]).is_none() {
        return None;
    }
    let (column, value) = match (&left.placeholder, &right.placeholder) {
        (None, Some(_)) => (left, right),
        (Some(_), None) => (right, left),
        _ => return None,
    };
    Some(Comparison {
        text: text_between(query, start, rest)?,
        column: if value.changes_case { column.inner } else { column.text },
        placeholder: value.placeholder.filter(|placeholder| NAMES.contains(placeholder))?,
        ignores_case: value.changes_case || is_ilike,
    })
}

/// Returns the operand at the start, and the tokens after it.
fn operand<'t, 'q>(query: &'q str, tokens: &'t [OuterToken<'q>]) -> Option<(Operand<'q>, &'t [OuterToken<'q>])> {
    let mut inner = after(tokens, &["binary"]).unwrap_or(tokens);
    let mut functions = 0;
    let mut changes_case = false;
    while let [name, open, rest @ ..] = inner
        && open.token.is(&["("])
        && (name.token.is(&CASE_FUNCTIONS) || name.token.is(&["trim"]))
        && functions < MAX_FUNCTIONS
    {
        changes_case |= name.token.is(&CASE_FUNCTIONS);
        inner = rest;
        functions += 1;
    }

    let (first, others) = inner.split_first()?;
    let placeholder = first.token.placeholder();
    let mut rest = if placeholder.is_some() {
        others
    } else {
        after_name(inner)?
    };
    while let Some(qualified) = after(rest, &["."]) {
        rest = after_name(qualified)?;
    }
    let inner = text_between(query, inner, rest)?;

    for _ in 0..functions {
        rest = after(after_suffix(rest), &[")"])?;
    }
    let rest = after_suffix(rest);
    let operand = Operand {
        text: text_between(query, tokens, rest)?,
        inner,
        placeholder,
        changes_case,
    };
    Some((operand, rest))
}

/// The tokens after the first, if that is one of these words.
fn after<'t, 'q>(tokens: &'t [OuterToken<'q>], words: &[&str]) -> Option<&'t [OuterToken<'q>]> {
    let (first, rest) = tokens.split_first()?;
    first.token.is(words).then_some(rest)
}

fn after_name<'t, 'q>(tokens: &'t [OuterToken<'q>]) -> Option<&'t [OuterToken<'q>]> {
    let (first, rest) = tokens.split_first()?;
    let is_name = first.token.kind == SqlTokenKind::Word || first.token.text.starts_with(['"', '`']);
    is_name.then_some(rest)
}

/// Skips `::type` or `COLLATE name`.
fn after_suffix<'t, 'q>(tokens: &'t [OuterToken<'q>]) -> &'t [OuterToken<'q>] {
    let name = after(tokens, &["collate"]).or_else(|| after(after(tokens, &[":"])?, &[":"]));
    name.and_then(after_name).unwrap_or(tokens)
}

/// The text of the tokens before `rest`, which must be the end of `tokens`.
fn text_between<'q>(query: &'q str, tokens: &[OuterToken<'q>], rest: &[OuterToken<'q>]) -> Option<&'q str> {
    let tokens = tokens.get(..tokens.len() - rest.len())?;
    let first = tokens.first()?.token;
    let last = tokens.last()?.token;
    query.get(first.start..last.start + last.text.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::proptest;

    use super::{NameColumns, SqlDialect};

    #[test]
    fn each_comparison_of_a_name_in_the_outer_query_adds_a_column() {
        for (query, added) in [
            (
                "SELECT * FROM u WHERE login = ${username} LIMIT 1",
                "* , CASE WHEN login = ${username} THEN login END AS portcullis_name_0 FROM u",
            ),
            (
                "select a is distinct from b from u where (x > 1 or '${clientid}'=u.\"Id\") and zone = ${zone};",
                "from b , CASE WHEN '${clientid}'=u.\"Id\" THEN u.\"Id\" END AS portcullis_name_0 from u",
            ),
            (
                "WITH w AS (SELECT 1 FROM v WHERE n = ${username}) SELECT (SELECT max(a) FROM b) FROM u WHERE id::text = ${username}",
                "b) , CASE WHEN id::text = ${username} THEN id::text END AS portcullis_name_0 FROM u",
            ),
            (
                "SELECT json_agg(r) FROM u WHERE lower(mail) = lower(${username})",
                ", MIN(CASE WHEN lower(mail) = lower(${username}) THEN CAST(mail AS text) END) AS portcullis_name_0 FROM",
            ),
        ] {
            let (extended, columns) = NameColumns::add_to(query, SqlDialect::PostgreSql).unwrap();
            assert!(extended.contains(added), "{extended}");
            assert_eq!(columns.placeholders.len(), 1, "{query}");
            assert_eq!(columns.ignores_case, query.contains("lower"), "{query}");
        }
    }

    #[test]
    fn other_queries_stay_as_they_are() {
        for query in [
            "CALL find(${username})",
            "SELECT * FROM a WHERE n = ${username} UNION SELECT * FROM b WHERE n = ${username}",
            "SELECT * FROM (SELECT * FROM u WHERE n = ${username}) AS one",
            "SELECT * FROM u WHERE NOT EXISTS (SELECT 1 FROM banned WHERE n = ${username})",
            "SELECT * FROM u WHERE n = CONCAT('a', ${username})",
            "SELECT * FROM u WHERE n = ${username} + 1 OR 1 + n = ${username} OR n >= ${username}",
            "SELECT * FROM u WHERE secret = ${password} # AND n = ${username}",
        ] {
            assert!(NameColumns::add_to(query, SqlDialect::MySql).is_none(), "{query}");
        }
    }

    proptest! {
        #[test]
        fn any_conditions_are_read_without_a_panic(text in "(lower|é|[()=.:'\"$#/* ]|--| and |\\$\\{username\\}){0,20}") {
            for dialect in [SqlDialect::PostgreSql, SqlDialect::MySql] {
                let _added = NameColumns::add_to(&format!("SELECT a FROM u WHERE {text}"), dialect);
            }
        }
    }
}
