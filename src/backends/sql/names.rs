//! Makes a query return the stored name of the client, so that its spelling can be checked (see [`crate::lookups::spelling`]).
//!
//! Each comparison such as `login = ${username}` in the outer `WHERE` or in a join adds a column, which has the value of `login` if the comparison is
//! true. The query finds the same rows as before.

use portcullis_model::auth::Credentials;
use serde_json::{Map, Value};

use super::tokens::{SqlDialect, SqlToken, SqlTokenKind};
use crate::lookups::spelling::{NAMES, StoredName};
use crate::lookups::template::Placeholder;

/// The added columns have this name and a number.
const COLUMN_PREFIX: &str = "portcullis_name_";
const MAX_COLUMNS: usize = 8;
/// Functions around one side of a comparison.
const MAX_FUNCTIONS: usize = 3;
const CASE_FUNCTIONS: [&str; 4] = ["lower", "upper", "lcase", "ucase"];
const AFTER_WHERE: [&str; 10] = [
    "group", "having", "window", "order", "limit", "offset", "fetch", "for", "lock", ";",
];
const AFTER_CONDITION: [&str; 12] = [
    "and", "or", ")", ",", "where", "join", "inner", "left", "right", "full", "cross", "natural",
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

/// These stand around a query of go-auth, whose only column can have any name.
const BEFORE_SCALAR: &str = "SELECT password_hash FROM (SELECT (";
const AFTER_SCALAR: &str = ") AS password_hash) AS found WHERE password_hash IS NOT NULL";

/// Says which placeholders are names.
pub(super) type NameTest = fn(&Placeholder) -> bool;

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
    text: String,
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

/// A query that returns the hash of a query with one column as `password_hash`.
pub fn query_around_scalar(query: &str) -> String {
    format!("{BEFORE_SCALAR}{query}{AFTER_SCALAR}")
}

/// A SELECT, split before its `FROM`.
struct SplitQuery<'q> {
    head: &'q str,
    tail: &'q str,
    /// The SQL for each stored name.
    names: Vec<String>,
    columns: NameColumns,
    /// Its end can refer to its columns, or to a table that it defines before them.
    needs_head: bool,
}

impl NameColumns {
    /// Returns the template with the added columns. `None` if it has no such comparison, or a form to which no column can be added.
    pub(super) fn add_to(query: &str, dialect: SqlDialect, is_name: NameTest) -> Option<(String, Self)> {
        let scalar = query
            .strip_prefix(BEFORE_SCALAR)
            .and_then(|rest| rest.strip_suffix(AFTER_SCALAR));
        let SplitQuery {
            head,
            tail,
            names,
            columns,
            needs_head,
        } = SplitQuery::of(scalar.unwrap_or(query), dialect, is_name)?;
        let mut added = String::new();
        for (number, name) in names.iter().enumerate() {
            let value = if scalar.is_some() {
                format!("(SELECT {name} {tail})")
            } else {
                name.clone()
            };
            added.push_str(&format!(", {value} AS {COLUMN_PREFIX}{number} "));
        }

        let Some(scalar) = scalar else {
            return Some(([head, &added, tail].concat(), columns));
        };
        if needs_head {
            return None;
        }
        let query = format!(
            "SELECT * FROM (SELECT ({scalar}) AS password_hash{added}) AS found WHERE password_hash IS NOT NULL"
        );
        Some((query, columns))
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

impl<'q> SplitQuery<'q> {
    fn of(query: &'q str, dialect: SqlDialect, is_name: NameTest) -> Option<Self> {
        let tokens = outer_tokens(query, dialect);
        let first = tokens.first()?.token;
        let has = |words: &[&str]| tokens.iter().any(|outer| outer.token.is(words));
        if !first.is(&["select", "with"]) || has(&["union", "intersect", "except", "into", "over"]) {
            return None;
        }
        let (_, select) = split_at_word(&tokens, &["select"])?;
        let (outputs, from) = split_at_word(select, &["from"])?;
        let (conditions, _) = split_at_word(from, &AFTER_WHERE).unwrap_or((from, &[]));
        let is_grouped = split_at_word(from, &["group"]).is_some() || outputs.windows(2).any(is_aggregate);

        let (head, tail) = query.split_at(from.first()?.token.start);
        let mut names = Vec::new();
        let mut columns = NameColumns::default();
        let comparisons = (0..conditions.len()).filter_map(|at| comparison(query, conditions.get(at..)?));
        for comparison in comparisons.filter(|one| is_name(&one.placeholder)).take(MAX_COLUMNS) {
            names.push(comparison.stored_name_expression(dialect, is_grouped));
            columns.placeholders.push(comparison.placeholder);
            columns.ignores_case |= comparison.ignores_case;
        }
        if names.is_empty() {
            return None;
        }
        let needs_head = first.is(&["with"])
            || has(&["having"])
            || outputs.iter().any(|outer| outer.token.is(&["as"])) && has(&["order", "group"]);
        Some(Self {
            head,
            tail,
            names,
            columns,
            needs_head,
        })
    }
}

/// Whether a column of a result has a stored name.
pub(crate) fn is_name_column(column: &str) -> bool {
    is_added_column(column) || matches!(column, "username" | "clientid")
}

pub(super) fn is_added_column(column: &str) -> bool {
    column.starts_with(COLUMN_PREFIX)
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
    let start = after(tokens, &["where", "on", "and", "or", "("])?;
    let (left, rest) = operand(query, start)?;
    let is_ilike = after(rest, &["ilike"]).is_some();
    let (right, text) = if let Some(list) = after(rest, &["in"]) {
        let right = placeholder_in_list(query, list)?;
        let text = format!("{} = {}", left.text, right.text);
        (right, text)
    } else {
        let is_null_safe = || after(after(after(rest, &["<"])?, &["="])?, &[">"]);
        let (right, rest) = operand(query, after(rest, &["=", "like", "ilike"]).or_else(is_null_safe)?)?;
        if !rest.is_empty() && after(rest, &AFTER_CONDITION).is_none() {
            return None;
        }
        (right, text_between(query, start, rest)?.to_owned())
    };
    let (column, value) = match (&left.placeholder, &right.placeholder) {
        (None, Some(_)) => (left, right),
        (Some(_), None) => (right, left),
        _ => return None,
    };
    Some(Comparison {
        text,
        column: if value.changes_case { column.inner } else { column.text },
        placeholder: value.placeholder?,
        ignores_case: value.changes_case || is_ilike,
    })
}

/// The first item of a list in parentheses that is a placeholder.
fn placeholder_in_list<'q>(query: &'q str, list: &[OuterToken<'q>]) -> Option<Operand<'q>> {
    after(list, &["("])?;
    let depth = list.first()?.depth;
    let length = list.iter().skip(1).position(|outer| outer.depth == depth)?;
    (0..length).find_map(|at| {
        let (item, rest) = operand(query, after(list.get(at..)?, &["(", ","])?)?;
        let is_whole = rest.first().is_some_and(|next| next.depth <= depth + 1) && after(rest, &[",", ")"]).is_some();
        let is_item = list.get(at + 1)?.depth == depth + 1;
        (is_item && is_whole && item.placeholder.is_some()).then_some(item)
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

    use super::{NameColumns, SqlDialect, query_around_scalar};
    use crate::lookups::spelling::is_name_of_login;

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
                "SELECT a FROM r WHERE holder IN ('$all', ${username}) ORDER BY id",
                "a , CASE WHEN holder = ${username} THEN holder END AS portcullis_name_0 FROM r",
            ),
            (
                "SELECT a FROM r JOIN u ON u.id = r.holder AND u.name = ${username} LEFT JOIN v ON v.id = u.id WHERE r.on",
                "a , CASE WHEN u.name = ${username} THEN u.name END AS portcullis_name_0 FROM r",
            ),
            (
                "SELECT a FROM r WHERE name <=> ${username}",
                "a , CASE WHEN name <=> ${username} THEN name END AS portcullis_name_0 FROM r",
            ),
            (
                "SELECT json_agg(r) FROM u WHERE lower(mail) = lower(${username})",
                ", MIN(CASE WHEN lower(mail) = lower(${username}) THEN CAST(mail AS text) END) AS portcullis_name_0 FROM",
            ),
        ] {
            let (extended, columns) = NameColumns::add_to(query, SqlDialect::PostgreSql, is_name_of_login).unwrap();
            assert!(extended.contains(added), "{extended}");
            assert_eq!(columns.placeholders.len(), 1, "{query}");
            assert_eq!(columns.ignores_case, query.contains("lower"), "{query}");
        }
    }

    #[test]
    fn a_moved_query_of_go_auth_returns_its_name_too() {
        let moved = query_around_scalar("SELECT hash FROM u WHERE login = ${username} LIMIT 1");
        let (extended, _) = NameColumns::add_to(&moved, SqlDialect::PostgreSql, is_name_of_login).unwrap();
        let name = "(SELECT CASE WHEN login = ${username} THEN login END FROM u WHERE login = ${username} LIMIT 1)";
        assert!(
            extended.contains(&format!("AS password_hash, {name} AS portcullis_name_0")),
            "{extended}"
        );
    }

    #[test]
    fn other_queries_stay_as_they_are() {
        for query in [
            "CALL find(${username})",
            "SELECT * FROM a WHERE n = ${username} UNION SELECT * FROM b WHERE n = ${username}",
            "SELECT * FROM (SELECT * FROM u WHERE n = ${username}) AS one",
            "SELECT * FROM u WHERE NOT EXISTS (SELECT 1 FROM banned WHERE n = ${username})",
            "SELECT * FROM u WHERE n = CONCAT('a', ${username})",
            "SELECT * FROM u WHERE n IN ('a', CONCAT('a', ${username})) OR n NOT IN (${username})",
            "SELECT * FROM u WHERE n = ${username} + 1 OR 1 + n = ${username} OR n >= ${username}",
            "SELECT * FROM u WHERE secret = ${password} # AND n = ${username}",
        ] {
            assert!(
                NameColumns::add_to(query, SqlDialect::MySql, is_name_of_login).is_none(),
                "{query}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_conditions_are_read_without_a_panic(text in "(lower|é|[()=.:'\"$#/* ]|--| and |\\$\\{username\\}){0,20}") {
            for dialect in [SqlDialect::PostgreSql, SqlDialect::MySql] {
                let _added = NameColumns::add_to(&format!("SELECT a FROM u WHERE {text}"), dialect, is_name_of_login);
            }
        }
    }
}
