//! Logins by result: the present rates, and 60 stacked columns or a table.

use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, Timestamp};
use portcullis_server::admin::ObjectEdit;
use portcullis_server::words;
use portcullis_store::VersionedObject;
use serde::Deserialize;

use super::history::{BUCKET_MS, LoginRates};
use super::plot::{COLUMNS, ChangeMark, ChartColumn, TimeAxis, plot};
use crate::app_state::AppState;
use crate::ui::{format, table};
use crate::urls;
use crate::web::time_zone;

const MAX_MARKS: usize = 20;
/// Name and class of each of the [`LoginRates`].
pub(crate) const RESULTS: [(&str, &str); 4] = [
    ("Allowed", "allowed"),
    ("Denied", "denied"),
    ("Not found", "unknown"),
    ("Errors", "errors"),
];

/// How far a chart looks back.
#[derive(Clone, Copy)]
pub(crate) struct ChartRange {
    in_url: &'static str,
    pub(crate) label: &'static str,
    pub(crate) length_ms: u64,
}

const MINUTE_MS: u64 = 60_000;
/// The first range is the default.
const RANGES: [ChartRange; 3] = [
    ChartRange {
        in_url: "",
        label: "15 min",
        length_ms: 15 * MINUTE_MS,
    },
    ChartRange {
        in_url: "1h",
        label: "1 h",
        length_ms: 60 * MINUTE_MS,
    },
    ChartRange {
        in_url: "24h",
        label: "24 h",
        length_ms: 24 * 60 * MINUTE_MS,
    },
];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ChartQuery {
    range: String,
    /// Any text chooses the table instead of the chart.
    view: String,
}

impl ChartQuery {
    /// One word for the topic of live updates.
    pub(crate) fn topic(&self) -> String {
        format!(
            "{},{}",
            self.range().in_url,
            if self.view.is_empty() { "" } else { "table" }
        )
    }

    pub(crate) fn from_topic(topic: &str) -> Self {
        let (range, view) = topic.split_once(',').unwrap_or_default();
        Self {
            range: range.to_owned(),
            view: view.to_owned(),
        }
    }

    pub(crate) fn range(&self) -> ChartRange {
        RANGES
            .into_iter()
            .find(|range| range.in_url == self.range)
            .unwrap_or(RANGES[0])
    }

    /// The links that choose range and view.
    pub(crate) fn controls(&self, page: &str) -> Markup {
        let url = |range, view| urls::with(page, &[("range", range), ("view", view)]);
        let (other_view, name) = if self.view.is_empty() {
            ("table", "Table")
        } else {
            ("", "Chart")
        };
        html! {
            div.actions.ranges {
                a.button.plain href=(url(&self.range, other_view)) { (name) }
                nav.segments aria-label="Time range" {
                    @for range in RANGES {
                        a href=(url(range.in_url, &self.view)) aria-current=[(range.in_url == self.range().in_url).then_some("true")] { (range.label) }
                    }
                }
            }
        }
    }

    /// The chart has only complete intervals, so it changes every 15 seconds.
    pub(crate) fn render(&self, app: &AppState, key: &AuthenticatorKey) -> Markup {
        let length_ms = self.range().length_ms;
        let column_ms = length_ms / COLUMNS;
        let end_ms = app.clock.now().0 / BUCKET_MS * BUCKET_MS;
        let start_ms = end_ms.next_multiple_of(column_ms).saturating_sub(length_ms);

        let mut columns = Vec::new();
        for index in 0..COLUMNS {
            let from = start_ms + index * column_ms;
            let to = end_ms.clamp(from, from + column_ms);
            columns.push(ChartColumn {
                time: format::time(Timestamp(from), "%T"),
                rates: app.history().of(key).rates_between(from, to),
            });
        }

        let content = if self.view.is_empty() {
            plot(&columns, TimeAxis { start_ms, length_ms }, &marks(app, key, start_ms))
        } else {
            rate_table(&columns)
        };
        html! { div id="chart" { (content) } }
    }
}

fn rate_table(columns: &[ChartColumn]) -> Markup {
    let rows = html! {
        @for column in columns.iter().rev() {
            tr {
                th scope="row" { (column.time) }
                @if let Some(rates) = column.rates {
                    @for rate in rates { td.num { (format::number(rate)) } }
                } @else {
                    td.num.muted colspan="4" { "No data" }
                }
            }
        }
    };
    let time = format!("Time ({})", time_zone::name());
    table(
        "Logins per second",
        &[&time, ">Allowed/s", ">Denied/s", ">Not found/s", ">Errors/s"],
        &rows,
    )
}

/// The present rates, which are also the legend.
pub(crate) fn figures(rates: LoginRates, more: &Markup) -> Markup {
    figures_with_totals(rates, [None; 4], more)
}

pub(crate) fn figures_with_totals(rates: LoginRates, totals: [Option<u64>; 4], more: &Markup) -> Markup {
    html! {
        dl.figures id="figures" {
            @for (((name, class), rate), total) in RESULTS.into_iter().zip(rates).zip(totals) {
                div {
                    dt.key.(class) { (name) } dd { (format::number(rate)) small { "/s" } }
                    @if let Some(total) = total { dd.total { (format::count(total)) " total" } }
                }
            }
            (more)
        }
    }
}

/// Changes of the settings since `start`, newest first.
fn marks(app: &AppState, key: &AuthenticatorKey, start: u64) -> Vec<ChangeMark> {
    let changes = app
        .admin
        .setting_changes()
        .take_while(|change| change.at.0 >= start)
        .take(MAX_MARKS);
    let mark = |ObjectEdit { at, by, object }| {
        let name = match &object {
            VersionedObject::Authenticator(other) if key.id.is_empty() || other == key => {
                words::authenticator(&other.id)
            }
            VersionedObject::Order(chain) if key.id.is_empty() || *chain == key.chain => "the order",
            VersionedObject::Settings if key.id.is_empty() => "the settings",
            _ => return None,
        };
        Some(ChangeMark {
            at_ms: at.0,
            text: format!("{by} changed {name}"),
        })
    };
    changes.filter_map(mark).collect()
}
