//! EMQX's numbered pages, cut from lists that are read from their beginning.

use serde_json::{Map, Value, json};

use super::query::QueryParameters;
use super::request::{EmqxError, bad_request};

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
        _ => Err(bad_request(format!("`{name}` must be from 1 to {max}"))),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;

    /// Cuts a page from the numbers 1 to 6, which arrive in two parts.
    fn page(query: &str, count: Option<u64>) -> Value {
        let mut page = NumberedPage::of(&QueryParameters::parse(query)).unwrap();
        page.add([1, 2, 3], Value::from);
        page.add([4, 5, 6], Value::from);
        page.to_json(count)
    }

    #[test]
    fn a_page_can_span_two_responses_of_the_service() {
        let meta = json!({"page": 2, "limit": 2, "hasnext": true, "count": 6});
        assert_eq!(page("limit=2&page=2", Some(6)), json!({"data": [3, 4], "meta": meta}));
    }

    #[test]
    fn a_full_last_page_has_no_next_one() {
        assert_eq!(page("limit=2&page=3", None)["meta"]["hasnext"], false);
        assert_eq!(page("limit=2&page=4", None)["data"], json!([]));
    }

    #[test]
    fn page_and_limit_have_defaults_and_bounds() {
        assert_eq!(
            page("", None)["meta"],
            json!({"page": 1, "limit": 100, "hasnext": false})
        );
        assert_eq!(page("limit=10000&page=4294967295", None)["data"], json!([]));
        for query in ["limit=0", "limit=10001", "page=0", "page=4294967296", "page=two"] {
            let error = NumberedPage::of(&QueryParameters::parse(query)).err().unwrap();
            assert_eq!(error.status, StatusCode::BAD_REQUEST, "{query}");
            assert_eq!(error.code, "BAD_REQUEST", "{query}");
        }
    }
}
