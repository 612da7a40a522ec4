//! The parameters in the query of a request.

use std::collections::HashMap;

use axum::extract::Query;
use axum::http::Uri;

use super::request::{EmqxError, bad_request};

pub(super) struct QueryParameters {
    values: HashMap<String, String>,
}

impl QueryParameters {
    pub(super) fn of(uri: &Uri) -> Result<Self, EmqxError> {
        let Query(values) = Query::try_from_uri(uri).map_err(|_| bad_request("the query is invalid"))?;
        Ok(Self { values })
    }

    #[cfg(test)]
    pub(super) fn parse(query: &str) -> Self {
        Self::of(&format!("/?{query}").parse().unwrap()).unwrap()
    }

    /// Returns an empty string for a parameter that is absent.
    pub(super) fn get(&self, name: &str) -> String {
        self.values.get(name).cloned().unwrap_or_default()
    }

    /// Returns the namespace that the parameter `ns` or the body names. Fails if they name different ones.
    pub(super) fn namespace(&self, in_body: Option<String>) -> Result<String, EmqxError> {
        let in_query = self.get("ns");
        let in_body = in_body.unwrap_or_default();
        if in_query.is_empty() {
            return Ok(in_body);
        }
        if !in_body.is_empty() && in_body != in_query {
            return Err(bad_request("`ns` and `namespace` differ"));
        }
        Ok(in_query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_or_the_body_names_the_namespace_and_both_must_agree() {
        let namespace =
            |query, in_body: Option<&str>| QueryParameters::parse(query).namespace(in_body.map(str::to_owned));
        assert_eq!(namespace("", None).unwrap(), "");
        assert_eq!(namespace("ns=acme", None).unwrap(), "acme");
        assert_eq!(namespace("ns=", Some("acme")).unwrap(), "acme");
        assert_eq!(namespace("ns=acme", Some("acme")).unwrap(), "acme");
        assert_eq!(namespace("ns=acme", Some("beta")).unwrap_err().code, "BAD_REQUEST");
    }
}
