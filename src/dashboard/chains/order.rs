//! Reordering a chain, with and without scripts.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_server::admin::{AdminError, ChainName, Consequence, op};
use portcullis_server::words;

use super::steps::list_page;
use crate::form::FormData;
use crate::permissions::page::page_of_sources;
use crate::ui::{Button, Tone, banner, hidden};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// Separates the ids in a field. Ids contain no spaces.
const SEPARATOR: &str = " ";

/// The form for the buttons of the authenticators, or of the rule sources. `was` is the order that the page shows.
pub(crate) fn order_form<'a>(form_id: &str, chain: &str, ids: impl Iterator<Item = &'a str>) -> Markup {
    let shown = ids.collect::<Vec<_>>().join(SEPARATOR);
    html! {
        form id=(form_id) method="post" action="/authenticators/order" { (hidden("chain", chain)) (hidden("was", &shown)) }
    }
}

/// A chain has one order, but the page sorts its authenticators and its rule sources apart.
struct StoredOrder {
    all: Vec<String>,
    /// The entries of the kind that is being sorted.
    part: Vec<String>,
}

impl StoredOrder {
    fn read(session: &Session, chain: &str, shown: &[String]) -> Self {
        let views = session.admin().authenticators_and_sources(chain);
        let records = || views.iter().map(|view| &view.record);
        let sorts_sources = records().any(|record| record.is_rule_source() && shown.contains(&record.key.id));
        let part = records().filter(|record| record.is_rule_source() == sorts_sources);
        Self {
            all: records().map(|record| record.key.id.clone()).collect(),
            part: part.map(|record| record.key.id.clone()).collect(),
        }
    }

    /// The whole order, with these ids in the places of the part.
    fn with_part(&self, ids: &[String]) -> Vec<String> {
        let mut ids = ids.iter().cloned();
        let mut whole = Vec::new();
        for id in &self.all {
            if self.part.contains(id) {
                whole.extend(ids.next());
            } else {
                whole.push(id.clone());
            }
        }
        whole.extend(ids);
        whole
    }
}

/// `POST /authenticators/order`: `order` is a complete order, in which `dragged` has moved. `move` is one move, such as `up ID`.
pub(crate) async fn reorder(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ReorderChain, ChainName(input.text("chain").to_owned()))?;
    let shown = split_ids(input.text("was"));
    let one_move = input.text("move");
    let order = if one_move.is_empty() {
        Some(split_ids(input.text("order")))
    } else {
        apply_move(one_move, &shown)
    };
    let order = order.filter(|order| is_permutation(order, &shown));
    let order =
        order.ok_or_else(|| PageError::invalid_request("This is not an order of the chain's authenticators."))?;

    let stored = StoredOrder::read(&session, input.text("chain"), &shown);
    let consequences = session.admin().previews.preview_order(&call, stored.with_part(&order));
    let reordered = session.admin().authenticators.reorder_authenticators(
        &call,
        Some(stored.with_part(&shown)),
        stored.with_part(&order),
    );
    match reordered.await {
        Ok(_) => Ok(redirect_with_undo(&session, &input, &order, &consequences)),
        Err(AdminError::Invalid(_)) => Ok(conflict_page(&session, &input, &order)),
        Err(error) => Err(error.into()),
    }
}

fn redirect_with_undo(session: &Session, input: &FormData, order: &[String], consequences: &[Consequence]) -> Response {
    let id = input
        .text("move")
        .split_once(SEPARATOR)
        .map_or(input.text("dragged"), |(_, id)| id);
    let text = match order.iter().position(|other| other == id) {
        Some(index) => format!("{} is now step {}.", words::authenticator(id), index + 1),
        None => "Order changed.".to_owned(),
    };
    let chain = input.text("chain");
    let order = order.join(SEPARATOR);
    let undo = [("chain", chain), ("was", &order), ("order", input.text("was"))];
    Flash::new(text)
        .with_warnings(&Consequence::sentences(consequences))
        .with_undo("/authenticators/order", &undo)
        .redirect(&page_of_sources(session, chain))
}

/// Another editor has changed the chain: shows the current order, and offers to apply the requested one.
fn conflict_page(session: &Session, input: &FormData, order: &[String]) -> Response {
    let chain = input.text("chain");
    let current = StoredOrder::read(session, chain, order).part;
    // A move applies to the current order. A complete order only fits if the authenticators are the same.
    let mut requested = apply_move(input.text("move"), &current);
    if requested.is_none() && is_permutation(order, &current) {
        requested = Some(order.to_vec());
    }

    let apply = requested.map(|requested| {
        html! {
            form method="post" action="/authenticators/order" {
                (hidden("chain", chain))
                (hidden("was", &current.join(SEPARATOR)))
                (hidden("order", &requested.join(SEPARATOR)))
                (Button::new("Apply mine"))
            }
        }
    });
    let text =
        html! { strong { "Another editor changed the chain first. " } "Nothing was moved. This is the current order." };
    let page = list_page(session, chain, banner(Tone::Warn, &text, apply));
    (StatusCode::PRECONDITION_FAILED, page).into_response()
}

fn split_ids(text: &str) -> Vec<String> {
    let ids = text.split(SEPARATOR).filter(|id| !id.is_empty());
    ids.map(str::to_owned).collect()
}

/// The order after a move: `up ID`, `down ID`, `top ID` or `bottom ID`. Moves beyond the ends change nothing.
fn apply_move(one_move: &str, order: &[String]) -> Option<Vec<String>> {
    let (direction, id) = one_move.split_once(SEPARATOR)?;
    let index = order.iter().position(|other| other == id)?;
    let last = order.len().checked_sub(1)?;
    let target = match direction {
        "up" => index.saturating_sub(1),
        "down" => (index + 1).min(last),
        "top" => 0,
        "bottom" => last,
        _ => return None,
    };
    let mut order = order.to_vec();
    let id = order.remove(index);
    order.insert(target, id);
    Some(order)
}

fn is_permutation(one: &[String], other: &[String]) -> bool {
    let sorted = |ids: &[String]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    sorted(one) == sorted(other)
}

#[cfg(test)]
mod tests {
    use super::{apply_move, is_permutation, split_ids};

    #[test]
    fn a_move_changes_the_position_of_one_authenticator() {
        let order = split_ids("a b c d");
        for (one_move, expected) in [
            ("up c", "a c b d"),
            ("down a", "b a c d"),
            ("top d", "d a b c"),
            ("bottom a", "b c d a"),
            ("up a", "a b c d"),
            ("down d", "a b c d"),
        ] {
            assert_eq!(apply_move(one_move, &order), Some(split_ids(expected)), "{one_move}");
        }
        assert_eq!(apply_move("up x", &order), None);
        assert_eq!(apply_move("sideways a", &order), None);
    }

    #[test]
    fn an_order_must_be_a_permutation() {
        assert!(is_permutation(&split_ids("b a"), &split_ids("a b")));
        assert!(!is_permutation(&split_ids("a a"), &split_ids("a b")));
    }
}
