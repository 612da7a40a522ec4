//! Logins by result: the present rates, and 60 stacked columns or a table.

use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, Timestamp};
use portcullis_server::words;
use portcullis_store::VersionedObject;
use serde::Deserialize;

use super::history::{BUCKET_MS, LoginRates};
use crate::app_state::AppState;
use crate::ui::text_direction::is_direction_control;
use crate::ui::{format, table};
use crate::urls;
use crate::web::time_zone;

const COLUMNS: u64 = 60;
const HEIGHT: f64 = 208.0;
const MAX_MARKS: usize = 20;
/// Changes that are closer than this part of the chart share one mark.
const MARKS_APART: u64 = 20;
/// Name and class of each of the [`LoginRates`].
pub(crate) const RESULTS: [(&str, &str); 4] = [
    ("Allowed", "allowed"),
    ("Denied", "denied"),
    ("Not found", "unknown"),
    ("Errors", "errors"),
];
/// Value in the URL, name, and minutes.
const RANGES: [(&str, &str, u64); 3] = [("", "15 min", 15), ("1h", "1 h", 60), ("24h", "24 h", 24 * 60)];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ChartQuery {
    range: String,
    view: String,
}

impl ChartQuery {
    /// One word for the topic of live updates.
    pub(crate) fn topic(&self) -> String {
        format!("{},{}", self.range().0, if self.view.is_empty() { "" } else { "table" })
    }

    pub(crate) fn from_topic(topic: &str) -> Self {
        let (range, view) = topic.split_once(',').unwrap_or_default();
        Self {
            range: range.to_owned(),
            view: view.to_owned(),
        }
    }

    pub(crate) fn range(&self) -> (&'static str, &'static str, u64) {
        RANGES
            .into_iter()
            .find(|(value, ..)| *value == self.range)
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
                    @for (value, name, _) in RANGES {
                        a href=(url(value, &self.view)) aria-current=[(value == self.range().0).then_some("true")] { (name) }
                    }
                }
            }
        }
    }

    /// It has only complete intervals, so it changes every 15 seconds.
    pub(crate) fn render(&self, app: &AppState, key: &AuthenticatorKey) -> Markup {
        let width = self.range().2 * 60_000 / COLUMNS;
        let end = app.clock.now().0 / BUCKET_MS * BUCKET_MS;
        let start = end.next_multiple_of(width).saturating_sub(width * COLUMNS);
        let column = |from: u64| {
            let to = end.clamp(from, from + width);
            (
                format::time(Timestamp(from), "%T"),
                app.history().of(key).rates_between(from, to),
            )
        };
        let columns: Vec<_> = (0..COLUMNS).map(|index| column(start + index * width)).collect();
        let rows = html! {
            @for (time, rates) in columns.iter().rev().filter(|_| !self.view.is_empty()) {
                tr { th scope="row" { (time) }
                    @if let Some(rates) = rates { @for rate in rates { td.num { (format::number(*rate)) } } } @else { td.num.muted colspan="4" { "No data" } }
                }
            }
        };
        html! {
            div id="chart" {
                @if self.view.is_empty() {
                    (plot(&columns, (start, width * COLUMNS), &merge_marks(&marks(app, key, start), width * COLUMNS / MARKS_APART)))
                } @else {
                    (table("Logins per second", &[&format!("Time ({})", time_zone::name()), ">Allowed/s", ">Denied/s", ">Not found/s", ">Errors/s"], &rows))
                }
            }
        }
    }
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
fn marks(app: &AppState, key: &AuthenticatorKey, start: u64) -> Vec<(u64, String)> {
    let changes = app
        .admin
        .setting_changes()
        .take_while(|(at, ..)| at.0 >= start)
        .take(MAX_MARKS);
    let mark = |(at, by, object): (Timestamp, String, VersionedObject)| {
        let name = match &object {
            VersionedObject::Authenticator(other) if key.id.is_empty() || other == key => {
                words::authenticator(&other.id)
            }
            VersionedObject::Order(chain) if key.id.is_empty() || *chain == key.chain => "the order",
            VersionedObject::Settings if key.id.is_empty() => "the settings",
            _ => return None,
        };
        Some((at.0, format!("{by} changed {name}")))
    };
    changes.filter_map(mark).collect()
}

/// Joins each mark with the earlier ones within `distance`.
fn merge_marks(marks: &[(u64, String)], distance: u64) -> Vec<(u64, String)> {
    let mut merged = Vec::new();
    let mut rest = marks;
    while let Some(((at, text), earlier)) = rest.split_first() {
        let near = earlier.iter().take_while(|(other, _)| other + distance > *at).count();
        merged.push((
            *at,
            if near > 0 {
                format!("{text} (+{near})")
            } else {
                text.clone()
            },
        ));
        rest = earlier.get(near..).unwrap_or_default();
    }
    merged
}

/// The distance between lines of the axis, and their number: at most four round steps that reach `max`.
fn axis(max: f64) -> (f64, u8) {
    let unit = 10_f64.powf((max / 4.0).log10().floor());
    let step = [1.0, 2.0, 5.0]
        .map(|factor| factor * unit)
        .into_iter()
        .find(|step| step * 4.0 >= max)
        .unwrap_or(unit * 10.0);
    (step, (max / step).ceil() as u8)
}

fn plot(columns: &[(String, Option<LoginRates>)], (start, span): (u64, u64), marks: &[(u64, String)]) -> Markup {
    let highest = columns
        .iter()
        .map(|(_, rates)| rates.iter().flatten().sum())
        .fold(0.0, f64::max);
    let unknown = columns.iter().take_while(|(_, rates)| rates.is_none()).count() as f64 * 100.0 / COLUMNS as f64;
    let (step, lines) = axis(highest.max(1.0));
    let mut paths: [String; 5] = Default::default();
    for (index, (_, rates)) in columns.iter().enumerate() {
        // Rare results stay visible.
        let [allowed, denied, unknown, errors] = rates
            .unwrap_or_default()
            .map(|rate| (rate / step / f64::from(lines) * HEIGHT).ceil());
        let mut y = HEIGHT;
        for (path, height) in paths
            .iter_mut()
            .zip([allowed - 1.0, allowed.min(1.0), unknown, denied, errors])
            .filter(|(_, height)| *height > 0.0)
        {
            path.push_str(&format!("M{index} {y}v-{height}"));
            y -= height;
        }
    }
    let values: Vec<_> = columns
        .iter()
        .map(|(time, rates)| {
            rates.map_or_else(
                || time.clone(),
                |rates| format!("{time} {}", rates.map(format::number).join(" ")),
            )
        })
        .collect();
    html! {
        svg.plot role="img" aria-label="Logins per second; the table has the same data" data-values=(values.join(";")) {
            @if unknown > 0.0 { rect.no-data width={ (format!("{unknown:.1}")) "%" } height=(HEIGHT) {} }
            @for line in 0..=lines {
                @let y = (HEIGHT - HEIGHT * f64::from(line) / f64::from(lines)).round();
                line x2="100%" y1=(y) y2=(y) {}
                text x="-8" y=(y + 4.0) text-anchor="end" { (format::number(step * f64::from(line))) }
            }
            svg viewBox={ "-.5 0 " (COLUMNS) " " (HEIGHT) } preserveAspectRatio="none" {
                @for (class, path) in ["allowed", "edge", "unknown", "denied", "errors"].iter().zip(&paths) { path class=(class) d=(path) {} }
            }
            @for tick in 0..=5 {
                text x={ (tick * 20) "%" } y=(HEIGHT + 20.0) text-anchor=(if tick == 5 { "end" } else { "middle" }) {
                    (format::time(Timestamp(start + span * tick / 5), if tick == 0 { "%R %Z" } else { "%R" }))
                }
            }
            @if unknown >= 20.0 { text x={ (format!("{:.1}", unknown / 2.0)) "%" } y="40%" text-anchor="middle" { "No data" } }
            @if highest == 0.0 && unknown <= 75.0 { text x={ (format!("{:.1}", 50.0 + unknown / 2.0)) "%" } y="40%" text-anchor="middle" { "No logins" } }
            @for (index, (at, text)) in marks.iter().enumerate() {
                @let percent = ((at - start) as f64 * 100.0 / span as f64).min(100.0);
                @let (x, (dx, anchor)) = (format!("{percent:.1}%"), if percent < 50.0 { (6, "start") } else { (-6, "end") });
                line.change x1=(x) x2=(x) y1=(if index == 0 { -12 } else { 0 }) y2=(HEIGHT) { title { (text) } }
                @if index == 0 {
                    // SVG text cannot isolate characters that change its direction.
                    text.change x=(x) dx=(dx) y="-4" text-anchor=(anchor) { (text.chars().filter(|c| !is_direction_control(*c)).take(40).collect::<String>()) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn changes_that_are_close_share_a_mark() {
        let marks = [100, 95, 91, 90, 20].map(|at| (at, "ada".to_owned()));
        let expected = [(100, "ada (+2)"), (90, "ada"), (20, "ada")].map(|(at, text)| (at, text.to_owned()));
        assert_eq!(super::merge_marks(&marks, 10), expected);
    }

    #[test]
    fn the_axis_has_round_steps() {
        assert_eq!([1.0, 37.0, 1310.0].map(super::axis), [(0.5, 2), (10.0, 4), (500.0, 3)]);
    }
}
