//! Pages of lists, and the opaque tokens that lead to the next page.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::fields::Violation;

use crate::admin::error::AdminError;

const DEFAULT_SIZE: usize = 100;
const MAX_SIZE: usize = 1000;
/// The first byte of each token.
const TOKEN_VERSION: u8 = 1;

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage<T> {
    pub items: Vec<T>,
    /// Empty on the last page.
    pub next_page_token: String,
}

/// The size of a page: 0 means the default, and larger numbers than the maximum mean the maximum.
pub(crate) fn page_size(requested: i32, violations: &mut Vec<Violation>) -> usize {
    match usize::try_from(requested) {
        Ok(0) => DEFAULT_SIZE,
        Ok(size) => size.min(MAX_SIZE),
        Err(_) => {
            violations.push(Violation::new("page_size", "must not be negative"));
            DEFAULT_SIZE
        }
    }
}

/// The token of the page after this name.
pub(crate) fn token_after(name: &str) -> String {
    let mut bytes = vec![TOKEN_VERSION];
    bytes.extend_from_slice(name.as_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The name before the page of this token; empty for the first page.
pub(crate) fn name_before(token: &str, violations: &mut Vec<Violation>) -> String {
    if token.is_empty() {
        return String::new();
    }
    decode(token).unwrap_or_else(|| {
        violations.push(Violation::new("page_token", "is invalid"));
        String::new()
    })
}

fn decode(token: &str) -> Option<String> {
    let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
    let (version, name) = bytes.split_first()?;
    if *version != TOKEN_VERSION {
        return None;
    }
    String::from_utf8(name.to_vec()).ok()
}

impl<T> ListPage<T> {
    /// A page of a list in memory. Its tokens hold an index, because the list may not be sorted by name.
    pub fn new(items: Vec<T>, size: i32, token: &str) -> Result<Self, AdminError> {
        let mut violations = Vec::new();
        let size = page_size(size, &mut violations);
        let start: usize = match name_before(token, &mut violations).as_str() {
            "" => 0,
            count => count.parse().unwrap_or_else(|_| {
                violations.push(Violation::new("page_token", "belongs to another list"));
                0
            }),
        };
        AdminError::unless_empty(violations)?;
        let end = start.saturating_add(size);
        let next_page_token = if end < items.len() {
            token_after(&end.to_string())
        } else {
            String::new()
        };
        Ok(Self {
            items: items.into_iter().skip(start).take(size).collect(),
            next_page_token,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{AdminError, ListPage, name_before, page_size, token_after};

    #[test]
    fn a_token_contains_its_name() {
        let mut violations = Vec::new();
        assert_eq!(name_before(&token_after("zoë"), &mut violations), "zoë");
        assert_eq!(violations, Vec::new());
    }

    #[test]
    fn an_invalid_token_is_a_violation() {
        for token in ["!!", "AmFubg", "_w"] {
            let mut violations = Vec::new();
            name_before(token, &mut violations);
            assert_eq!(violations.len(), 1, "{token}");
        }
    }

    #[test]
    fn page_sizes_are_limited() {
        let mut violations = Vec::new();
        assert_eq!(page_size(0, &mut violations), 100);
        assert_eq!(page_size(7, &mut violations), 7);
        assert_eq!(page_size(5000, &mut violations), 1000);
        assert!(violations.is_empty());
        page_size(-1, &mut violations);
        assert_eq!(violations[0].field, "page_size");
    }

    #[test]
    fn the_pages_of_a_list_contain_each_item_once() {
        let first = ListPage::new(vec![1, 2, 3], 2, "").unwrap();
        assert_eq!(first.items, [1, 2]);
        let second = ListPage::new(vec![1, 2, 3], 2, &first.next_page_token).unwrap();
        assert_eq!((second.items, second.next_page_token), (vec![3], String::new()));
    }

    #[test]
    fn a_token_of_another_list_is_refused() {
        assert!(matches!(
            ListPage::new(vec![1], 2, &token_after("ann")),
            Err(AdminError::Invalid(_))
        ));
    }
}
