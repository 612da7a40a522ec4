//! Draws the chart of logins as SVG: stacked columns, their axes, and marks for changes.

use maud::{Markup, html};
use portcullis_model::auth::Timestamp;

use super::history::LoginRates;
use crate::ui::format;
use crate::ui::text_direction::is_direction_control;

pub(super) const COLUMNS: u64 = 60;
const HEIGHT: f64 = 208.0;
/// Changes that are closer than this part of the chart share one mark.
const MARKS_APART: u64 = 20;
const MAX_MARK_CHARS: usize = 40;
/// The classes of the parts of a column, from the bottom. `edge` is the top pixel of the allowed logins.
const LAYERS: [&str; 5] = ["allowed", "edge", "unknown", "denied", "errors"];

pub(super) struct ChartColumn {
    /// The start of the interval, as pages show it.
    pub(super) time: String,
    /// `None` if nothing is known about the interval.
    pub(super) rates: Option<LoginRates>,
}

/// A change of the settings.
#[derive(Debug, PartialEq)]
pub(super) struct ChangeMark {
    pub(super) at_ms: u64,
    pub(super) text: String,
}

/// The time that the chart covers.
#[derive(Clone, Copy)]
pub(super) struct TimeAxis {
    pub(super) start_ms: u64,
    pub(super) length_ms: u64,
}

#[derive(Clone, Copy)]
struct RateAxis {
    /// The logins per second between two lines.
    step: f64,
    /// The number of lines above zero.
    lines: u8,
}

impl RateAxis {
    /// Chooses at most four round steps that reach `max`.
    fn reaching(max: f64) -> Self {
        let unit = 10_f64.powf((max / 4.0).log10().floor());
        let step = [1.0, 2.0, 5.0]
            .map(|factor| factor * unit)
            .into_iter()
            .find(|step| step * 4.0 >= max)
            .unwrap_or(unit * 10.0);
        Self {
            step,
            lines: (max / step).ceil() as u8,
        }
    }

    /// The height is rounded up, so that rare results stay visible.
    fn pixels(self, rate: f64) -> f64 {
        (rate / self.step / f64::from(self.lines) * HEIGHT).ceil()
    }
}

/// `marks` has the newest change first.
pub(super) fn plot(columns: &[ChartColumn], time: TimeAxis, marks: &[ChangeMark]) -> Markup {
    let highest = columns
        .iter()
        .map(|column| column.rates.iter().flatten().sum())
        .fold(0.0, f64::max);
    let unknown_columns = columns.iter().take_while(|column| column.rates.is_none()).count();
    let unknown_percent = unknown_columns as f64 * 100.0 / COLUMNS as f64;
    let axis = RateAxis::reaching(highest.max(1.0));
    let paths = layer_paths(columns, axis);
    let values: Vec<_> = columns.iter().map(column_values).collect();
    let marks = merge_marks(marks, time.length_ms / MARKS_APART);

    html! {
        svg.plot role="img" aria-label="Logins per second; the table has the same data" data-values=(values.join(";")) {
            @if unknown_percent > 0.0 { rect.no-data width={ (format!("{unknown_percent:.1}")) "%" } height=(HEIGHT) {} }
            @for line in 0..=axis.lines {
                @let y = (HEIGHT - HEIGHT * f64::from(line) / f64::from(axis.lines)).round();
                line x2="100%" y1=(y) y2=(y) {}
                text x="-8" y=(y + 4.0) text-anchor="end" { (format::number(axis.step * f64::from(line))) }
            }
            svg viewBox={ "-.5 0 " (COLUMNS) " " (HEIGHT) } preserveAspectRatio="none" {
                @for (class, path) in LAYERS.iter().zip(&paths) { path class=(class) d=(path) {} }
            }
            @for tick in 0..=5 {
                text x={ (tick * 20) "%" } y=(HEIGHT + 20.0) text-anchor=(if tick == 5 { "end" } else { "middle" }) {
                    (format::time(Timestamp(time.start_ms + time.length_ms * tick / 5), if tick == 0 { "%R %Z" } else { "%R" }))
                }
            }
            @if unknown_percent >= 20.0 { text x={ (format!("{:.1}", unknown_percent / 2.0)) "%" } y="40%" text-anchor="middle" { "No data" } }
            @if highest == 0.0 && unknown_percent <= 75.0 { text x={ (format!("{:.1}", 50.0 + unknown_percent / 2.0)) "%" } y="40%" text-anchor="middle" { "No logins" } }
            (mark_lines(&marks, time))
        }
    }
}

/// One SVG path for each of the [`LAYERS`], through all columns.
fn layer_paths(columns: &[ChartColumn], axis: RateAxis) -> [String; 5] {
    let mut paths: [String; 5] = Default::default();
    for (index, column) in columns.iter().enumerate() {
        let [allowed, denied, unknown, errors] = column.rates.unwrap_or_default().map(|rate| axis.pixels(rate));
        let heights = [allowed - 1.0, allowed.min(1.0), unknown, denied, errors];
        let mut y = HEIGHT;
        for (path, height) in paths.iter_mut().zip(heights) {
            if height > 0.0 {
                path.push_str(&format!("M{index} {y}v-{height}"));
                y -= height;
            }
        }
    }
    paths
}

/// The time and the rates of a column, for the page's script.
fn column_values(column: &ChartColumn) -> String {
    match column.rates {
        Some(rates) => format!("{} {}", column.time, rates.map(format::number).join(" ")),
        None => column.time.clone(),
    }
}

/// Joins each mark with the earlier ones within `distance_ms`.
fn merge_marks(marks: &[ChangeMark], distance_ms: u64) -> Vec<ChangeMark> {
    let mut merged = Vec::new();
    let mut rest = marks;
    while let Some((mark, earlier)) = rest.split_first() {
        let near = earlier
            .iter()
            .take_while(|other| other.at_ms + distance_ms > mark.at_ms)
            .count();
        let text = if near > 0 {
            format!("{} (+{near})", mark.text)
        } else {
            mark.text.clone()
        };
        merged.push(ChangeMark {
            at_ms: mark.at_ms,
            text,
        });
        rest = earlier.get(near..).unwrap_or_default();
    }
    merged
}

/// Draws a line for each mark, and a label for the newest.
fn mark_lines(marks: &[ChangeMark], time: TimeAxis) -> Markup {
    html! {
        @for (index, mark) in marks.iter().enumerate() {
            @let percent = ((mark.at_ms - time.start_ms) as f64 * 100.0 / time.length_ms as f64).min(100.0);
            @let x = format!("{percent:.1}%");
            line.change x1=(x) x2=(x) y1=(if index == 0 { -12 } else { 4 }) y2=(HEIGHT) { title { (mark.text) } }
            @if index == 0 {
                @let (dx, anchor) = if percent < 50.0 { (6, "start") } else { (-6, "end") };
                text.change x=(x) dx=(dx) y="-4" text-anchor=(anchor) { (mark_label(mark)) }
            }
        }
    }
}

fn mark_label(mark: &ChangeMark) -> String {
    // SVG text cannot isolate characters that change its direction.
    let mut letters = mark.text.chars().filter(|letter| !is_direction_control(*letter));
    let mut label: String = letters.by_ref().take(MAX_MARK_CHARS).collect();
    if letters.next().is_some() {
        label.push('…');
    }
    label
}

#[cfg(test)]
mod tests {
    use super::{ChangeMark, RateAxis, merge_marks};

    #[test]
    fn changes_that_are_close_share_a_mark() {
        let marks = [100, 95, 91, 90, 20].map(|at_ms| ChangeMark {
            at_ms,
            text: "ada".to_owned(),
        });
        let expected = [(100, "ada (+2)"), (90, "ada"), (20, "ada")].map(|(at_ms, text)| ChangeMark {
            at_ms,
            text: text.to_owned(),
        });
        assert_eq!(merge_marks(&marks, 10), expected);
    }

    #[test]
    fn the_axis_has_round_steps() {
        let axes = [1.0, 37.0, 1310.0].map(RateAxis::reaching);
        assert_eq!(
            axes.map(|axis| (axis.step, axis.lines)),
            [(0.5, 2), (10.0, 4), (500.0, 3)]
        );
    }
}
