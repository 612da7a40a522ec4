//! EMQX's numbered pages, cut from lists that are read from their beginning.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::request::{EmqxCall, EmqxError, EmqxResult, ok};

/// The largest page of the gRPC services.
pub(super) const PAGE_SIZE: i32 = 1000;
const MAX_LIMIT: u64 = 10_000;

pub(super) struct NumberedPage {
    number: u64,
    limit: u64,
    /// Items so far, also those before and after the page.
    seen: u64,
    data: Vec<Value>,
}

impl NumberedPage {
    pub(super) fn of(call: &EmqxCall) -> Result<Self, EmqxError> {
        let number = |name: &str, default: u64, max: u64| {
            let text = call.query(name);
            let number = if text.is_empty() {
                Some(default)
            } else {
                text.parse().ok().filter(|number| (1..=max).contains(number))
            };
            number.ok_or_else(|| {
                EmqxError::new(
                    StatusCode::BAD_REQUEST,
                    "INVALID_PARAMETER",
                    format!("`{name}` must be from 1 to {max}"),
                )
            })
        };
        Ok(Self {
            number: number("page", 1, u32::MAX.into())?,
            limit: number("limit", 100, MAX_LIMIT)?,
            seen: 0,
            data: Vec::new(),
        })
    }

    pub(super) fn add<T>(&mut self, items: impl IntoIterator<Item = T>, to_json: impl Fn(T) -> Value) {
        for item in items {
            self.data
                .extend((self.seen / self.limit + 1 == self.number).then(|| to_json(item)));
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
    pub(super) fn reply(self, count: Option<u64>) -> EmqxResult {
        let meta = [
            ("page", json!(self.number)),
            ("limit", json!(self.limit)),
            ("hasnext", json!(self.has_next())),
        ];
        ok(
            &json!({"data": self.data, "meta": Value::from_iter(meta.into_iter().chain(count.map(|count| ("count", json!(count)))))}),
        )
    }
}
