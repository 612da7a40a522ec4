//! Reads rules from the rows of EMQX's tables, documents and hashes.

use std::fmt::Display;

use portcullis_model::auth::{Access, Action, FailureScope, ProviderError, SourceAnswer, SourceRule};
use serde_json::Value;

use crate::account::bad_response;
use crate::acl;

/// The limit of the rows, and of the rules, that a source returns for one client.
pub(crate) const MAX_ROWS: usize = 10_000;

/// Fails at a row that cannot be read, because that row could deny.
pub(crate) fn read_rows(rows: &[Value]) -> Result<SourceAnswer, ProviderError> {
    let mut rules = Vec::with_capacity(rows.len());
    for (row, fields) in (1..).zip(rows) {
        for rule in acl::rule(fields).map_err(|why| bad_row(row, why))? {
            let topic = rule.topic.strip_prefix("eq ").unwrap_or(&rule.topic);
            if let Err((_, why)) = Access::new(Action::Subscribe, topic).check() {
                return Err(bad_row(row, format!("has an invalid topic: it {why}")));
            }
            rules.push(SourceRule { row, rule });
        }
    }
    if rows.len().max(rules.len()) > MAX_ROWS {
        return Err(too_many_rows());
    }
    Ok(SourceAnswer::Rules(rules.into()))
}

/// `why` continues the sentence "row 2 …".
pub(crate) fn bad_row(row: u32, why: impl Display) -> ProviderError {
    bad_response(format!("row {row} {why}")).about(FailureScope::Record)
}

pub(crate) fn too_many_rows() -> ProviderError {
    bad_response(format!("the answer has more than {MAX_ROWS} rows or rules")).about(FailureScope::Record)
}

/// A client must not escape its rules by a value with which they cannot be looked up.
pub(crate) fn unusable_value(why: &str) -> ProviderError {
    bad_response(format!("the source cannot be asked: {why}")).about(FailureScope::Login)
}
