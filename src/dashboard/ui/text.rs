//! Texts, tables and empty states.

use maud::{Markup, html};

/// Renders text between backticks as `<code>`.
pub(crate) fn with_code(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 0 { (part) } @else { code { (part) } }
        }
    }
}

/// A scrollable table. A column that starts with `>` is aligned right. The title `Actions` is only for screen readers.
pub(crate) fn table(label: &str, columns: &[&str], rows: &Markup) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label=(label) {
            table {
                thead { tr { @for column in columns {
                    th.num[column.starts_with('>')] scope="col" { span.unseen[*column == "Actions"] { (column.trim_start_matches('>')) } }
                } } }
                tbody { (rows) }
            }
        }
    }
}

/// The title of a section, with a link to more.
pub(crate) fn section_head(title: &str, url: &str, label: &str) -> Markup {
    html! { div.section-head { h2 { (title) } a href=(url) { (label) } } }
}

/// Fields that are rarely needed. `hint` says what is inside.
pub(crate) fn folded(title: &str, hint: &str, is_open: bool, fields: &Markup) -> Markup {
    html! { details.folded open[is_open] { summary { (title) " " span.muted { (hint) } } div.fields { (fields) } } }
}

/// Whether a search for `text` finds `name`.
pub(crate) fn contains_in_any_case(name: &str, text: &str) -> bool {
    name.to_lowercase().contains(&text.to_lowercase())
}

/// Name of a node.
pub(crate) fn node_name(id: u64) -> String {
    format!("n{id}")
}

/// A list of nodes: `n1, n2`.
pub(crate) fn node_names(ids: impl IntoIterator<Item = u64>) -> String {
    let names: Vec<_> = ids.into_iter().map(node_name).collect();
    names.join(", ")
}

/// A part of all nodes: `2 of 3 nodes`.
pub(crate) fn node_count(some: usize, all: usize) -> String {
    let plural = if all == 1 { "" } else { "s" };
    format!("{some} of {all} node{plural}")
}

/// An empty state: what is missing and what to do next.
pub(crate) fn empty_state(title: &str, why: &str, next: &Markup) -> Markup {
    html! { div.empty.stack { h2 { (title) } p { (why) } div { (next) } } }
}

#[cfg(test)]
mod tests {
    use super::with_code;

    #[test]
    fn text_between_backticks_is_code_and_everything_is_escaped() {
        let shown = with_code("`a` is <b>, not `${c}`.").into_string();
        assert_eq!(shown, "<code>a</code> is &lt;b&gt;, not <code>${c}</code>.");
    }
}
