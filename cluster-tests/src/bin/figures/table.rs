//! The result table. Each row has the median and the range of its rounds.

use std::fmt;
use std::ops::Range;

/// The result table.
#[derive(Debug)]
pub(crate) struct Table {
    rounds: u32,
    rows: Vec<Row>,
    /// The last name without an indent. The same indented name can stand below several of them.
    heading: String,
}

#[derive(Debug)]
struct Row {
    heading: String,
    name: String,
    aim: String,
    rounds: Vec<Round>,
}

#[derive(Clone, Copy, Debug)]
struct Round {
    measured: f64,
    reference: Option<f64>,
}

/// The lowest, the middle and the highest of some values.
#[derive(Clone, Copy)]
struct Spread {
    lowest: f64,
    median: f64,
    highest: f64,
}

impl Table {
    pub(crate) const fn new(rounds: u32) -> Self {
        Self {
            rounds,
            rows: Vec::new(),
            heading: String::new(),
        }
    }

    /// In each round, a section measures the product and then its reference. So a change of the machine's speed affects both.
    pub(crate) const fn rounds(&self) -> Range<u32> {
        0..self.rounds
    }

    /// Adds the result of one round with its reference value.
    pub(crate) fn compare(&mut self, what: &str, unit: &str, measured: f64, reference: f64, aim: &str) {
        let round = Round {
            measured,
            reference: Some(reference),
        };
        self.add(format!("{what} [{unit}]"), round, aim);
    }

    /// Adds the result of one round without a reference.
    pub(crate) fn state(&mut self, what: &str, unit: &str, measured: f64, aim: &str) {
        let round = Round {
            measured,
            reference: None,
        };
        self.add(format!("{what} [{unit}]"), round, aim);
    }

    /// Also prints the round at once, because all benchmarks take minutes.
    fn add(&mut self, name: String, round: Round, aim: &str) {
        if !name.starts_with(' ') {
            self.heading.clone_from(&name);
        }
        let new = Row {
            heading: self.heading.clone(),
            name,
            aim: aim.to_owned(),
            rounds: vec![round],
        };
        eprintln!("{new}");
        let mut rows = self.rows.iter_mut();
        match rows.find(|row| row.heading == new.heading && row.name == new.name) {
            Some(row) => row.rounds.push(round),
            None => self.rows.push(new),
        }
    }
}

impl Row {
    /// Returns `None` if no round has the value.
    fn spread(&self, value: impl Fn(&Round) -> Option<f64>) -> Option<Spread> {
        let mut values: Vec<f64> = self.rounds.iter().filter_map(value).collect();
        values.sort_by(f64::total_cmp);
        let upper_middle = *values.get(values.len() / 2)?;
        let lower_middle = *values.get((values.len() - 1) / 2)?;
        Some(Spread {
            lowest: *values.first()?,
            median: lower_middle.midpoint(upper_middle),
            highest: *values.last()?,
        })
    }
}

fn shown(value: f64) -> String {
    if value < 100.0 {
        format!("{value:.2}")
    } else {
        format!("{value:.0}")
    }
}

fn shown_median(spread: Option<Spread>) -> String {
    spread.map(|spread| shown(spread.median)).unwrap_or_default()
}

fn line(cells: [&str; 6]) -> String {
    let [name, measured, reference, ratio, range, aim] = cells;
    format!("{name:<72} {measured:>10} {reference:>10} {ratio:>6} {range:>14}  {aim}")
}

/// The ratio is the median of the rounds' ratios. A row without a reference shows the range of its values.
impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let measured = self.spread(|round| Some(round.measured));
        let reference = self.spread(|round| round.reference);
        let ratio = self.spread(|round| Some(round.measured / round.reference?));
        let range = match ratio.or(measured) {
            Some(spread) if self.rounds.len() > 1 => format!("{} to {}", shown(spread.lowest), shown(spread.highest)),
            _ => String::new(),
        };
        f.write_str(&line([
            &self.name,
            &shown_median(measured),
            &shown_median(reference),
            &shown_median(ratio),
            &range,
            &self.aim,
        ]))
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}",
            line(["figure", "portcullis", "beside", "ratio", "range", "aim"])
        )?;
        self.rows.iter().try_for_each(|row| writeln!(f, "{row}"))
    }
}
