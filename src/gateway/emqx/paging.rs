//! EMQX's numbered pages, cut from lists that are read from their beginning.

use axum::http::StatusCode;
use serde_json::{Map, Value, json};

use super::query::QueryParameters;
use super::request::EmqxError;

/// The largest page of the gRPC services.
pub(super) const PAGE_SIZE: i32 = 1000;
const DEFAULT_LIMIT: u64 = 100;
const MAX_LIMIT: u64 = 10_000;

pub(super) struct NumberedPage {
    number: u64,
    limit: u64,
    /// Items so far, also those before and after the page.
    seen: u64,
    data: Vec<Value>,
}

impl NumberedPage {
    pub(super) fn of(query: &QueryParameters) -> Result<Self, EmqxError> {
        Ok(Self {
            number: positive_number(query, "page", u32::MAX.into())?.unwrap_or(1),
            limit: positive_number(query, "limit", MAX_LIMIT)?.unwrap_or(DEFAULT_LIMIT),
            seen: 0,
            data: Vec::new(),
        })
    }

    /// Counts the next items of the list, and keeps those that belong to this page.
    pub(super) fn add<T>(&mut self, items: impl IntoIterator<Item = T>, to_json: impl Fn(T) -> Value) {
        for item in items {
            let page_of_item = self.seen / self.limit + 1;
            if page_of_item == self.number {
                self.data.push(to_json(item));
            }
            self.seen += 1;
        }
    }

    pub(super) const fn has_next(&self) -> bool {
        self.seen > self.number * self.limit
    }

    pub(super) const fn seen(&self) -> u64 {
        self.seen
    }

    /// `count` is the length of the whole list, if it is known.
    pub(super) fn to_json(&self, count: Option<u64>) -> Value {
        let mut meta = Map::new();
        meta.insert("page".to_owned(), self.number.into());
        meta.insert("limit".to_owned(), self.limit.into());
        meta.insert("hasnext".to_owned(), self.has_next().into());
        if let Some(count) = count {
            meta.insert("count".to_owned(), count.into());
        }
        json!({"data": self.data, "meta": meta})
    }
}

fn positive_number(query: &QueryParameters, name: &str, max: u64) -> Result<Option<u64>, EmqxError> {
    let text = query.get(name);
    if text.is_empty() {
        return Ok(None);
    }
    match text.parse::<u64>() {
        Ok(number) if (1..=max).contains(&number) => Ok(Some(number)),
        _ => Err(EmqxError::new(
            StatusCode::BAD_REQUEST,
            "INVALID_PARAMETER",
            format!("`{name}` must be from 1 to {max}"),
        )),
    }
}
