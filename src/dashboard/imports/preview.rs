//! The first rows of a file as the import has read them, and what existing users lose.

use maud::{Markup, html};
use portcullis_client::pb::v1::ImportPreview;
use portcullis_cluster::ImportReport;

use super::choices::describe;
use crate::ui::format::count;
use crate::ui::{Tone, banner, table, with_code};

const COLUMNS: [&str; 8] = [
    "Line",
    "User",
    "Password",
    "Superuser",
    "Disabled",
    "Expires",
    ">Attributes",
    ">Rules",
];

pub(super) fn first_rows(preview: &ImportPreview) -> Markup {
    if preview.rows.is_empty() {
        return html! {};
    }
    let yes_no = |flag: bool| html! { @if flag { "Yes" } @else { span.muted { "No" } } };
    let number = |number: u32| html! { td.num.muted[number == 0] { (count(number.into())) } };
    let algorithm = if preview.bare_hash_length > 0 {
        describe(&preview.algorithm)
    } else {
        None
    };
    html! {
        div.stack id="preview" {
            h2 { "First rows" }
            p.muted {
                "Format: " (with_code(&preview.format)) "."
                @if let Some(algorithm) = algorithm { " Hashes are read as " (algorithm) "." }
            }
            (table("First rows", &COLUMNS, &html! {
                @for row in &preview.rows {
                    tr {
                        td { (row.line) }
                        td { (row.user_id) }
                        td { @if row.hash.is_empty() { "Plain text" } @else { "Hash (" (row.hash) ")" } }
                        td { (yes_no(row.is_superuser)) }
                        td { (yes_no(row.disabled)) }
                        td { @if row.expires_at.is_empty() { span.muted { "Never" } } @else { (row.expires_at.replace('T', "\u{a0}").replace('Z', "\u{a0}UTC")) } }
                        (number(row.attributes))
                        (number(row.rules))
                    }
                }
            }))
        }
    }
}

pub(super) fn losses(report: &ImportReport) -> Markup {
    let Some(losses) = &report.losses else {
        return html! {};
    };
    html! {
        @if let Some(warning) = losses.lifted_warning(report.dry_run) { (banner(Tone::Warn, &html! { (warning) }, None)) }
        @if let Some(warning) = losses.cleared_warning(report.dry_run) {
            (banner(Tone::Warn, &html! { (warning) " “Merge” keeps such fields." }, None))
        }
    }
}
