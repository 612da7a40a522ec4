//! The fields *From* and *To* of a list's filter.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_model::auth::Timestamp;
use portcullis_model::fields::parse_duration;
use portcullis_model::text::TimeError;
use serde::Deserialize;

use super::{Field, FormErrors, format, text};
use crate::web::time_zone;

const DAY_MS: i64 = 24 * 3_600_000;

/// The first and the last time that a list shows. `None` sets no limit.
#[derive(Clone, Copy)]
pub(crate) struct TimeLimits {
    pub(crate) since: Option<Timestamp>,
    pub(crate) until: Option<Timestamp>,
}

/// The first and the last millisecond that a text such as `yesterday` means.
struct Period {
    first: Timestamp,
    last: Timestamp,
}

/// The texts of the fields. An empty one sets no limit.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TimeRange {
    from: String,
    to: String,
}

impl TimeRange {
    pub(crate) fn query(&self) -> [(&'static str, &str); 2] {
        [("from", &self.from), ("to", &self.to)]
    }

    /// Reads both fields. *To* includes all of its day, minute or second.
    pub(crate) fn read(&self, now: Timestamp) -> Result<TimeLimits, FormErrors> {
        let mut errors = FormErrors::default();
        let since = read_field("from", &self.from, now, None, &mut errors).map(|period| period.first);
        let until = read_field("to", &self.to, now, since, &mut errors).map(|period| period.last);
        if until.is_some() && until < since {
            errors.add("to", "must be later than From");
        }
        if errors.is_empty() {
            Ok(TimeLimits { since, until })
        } else {
            Err(errors)
        }
    }

    pub(crate) fn fields(&self, errors: &FormErrors) -> Markup {
        html! {
            (text(Field::new("from", "From").value(&self.from).placeholder("Any time").errors(errors)))
            (text(Field::new("to", "To").value(&self.to).placeholder("Now").errors(errors)))
        }
    }

    pub(crate) fn help() -> Markup {
        html! {
            p.help {
                "Times such as " code { "22:00" } ", " code { "yesterday" } ", " code { "2027-01-31 18:00" } ", or " code { "12h" }
                " for 12 hours ago. Time zone: " (time_zone::name()) "."
            }
        }
    }
}

/// Returns `None` if the field is empty or invalid.
fn read_field(
    name: &str,
    text: &str,
    now: Timestamp,
    after: Option<Timestamp>,
    errors: &mut FormErrors,
) -> Option<Period> {
    let text = text.trim().to_lowercase();
    if text.is_empty() {
        return None;
    }
    match read_period(&text, now, after) {
        Ok(period) => return Some(period),
        Err(TimeError::Unknown | TimeError::Number) => {
            errors.add(name, "must be a time such as `22:00`, `2027-01-31 18:00` or `12h`");
        }
        Err(other) => errors.add(name, other.to_string()),
    }
    None
}

/// Reads a time of day, an age or a date.
fn read_period(text: &str, now: Timestamp, after: Option<Timestamp>) -> Result<Period, TimeError> {
    let is_time_of_day = text.split_once(':').is_some_and(|(hour, _)| hour.len() <= 2);
    let first = if is_time_of_day {
        read_time_of_day(text, now, after)?
    } else if let Ok(age) = parse_duration(text.trim_end_matches(" ago")) {
        let time = Timestamp(now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
        return Ok(Period {
            first: time,
            last: time,
        });
    } else {
        let text = with_year(text, now)
            .replace("today", &date_after(now, 0))
            .replace("yesterday", &date_after(now, -1));
        time_zone::read_time(&text)?
    };

    // The period is as long as the smallest unit in the text: a day, a minute or a second.
    let next = match text.matches(':').count() {
        0 if format::time(first, "%T") == "00:00:00" => time_zone::read_time(&date_after(first, 1))?,
        1 => first.plus(Duration::from_secs(60)),
        _ => first.plus(Duration::from_secs(1)),
    };
    Ok(Period {
        first,
        last: Timestamp(next.0.saturating_sub(1)),
    })
}

/// Finds the first such time of day from `after` on, or else the last one until now.
fn read_time_of_day(text: &str, now: Timestamp, after: Option<Timestamp>) -> Result<Timestamp, TimeError> {
    let reference = after.unwrap_or(now);
    let days_later = |days| time_zone::read_time(&format!("{} {text}", date_after(reference, days)));
    let same_day = days_later(0)?;
    match after {
        Some(after) if same_day < after => days_later(1),
        None if same_day > now => days_later(-1),
        _ => Ok(same_day),
    }
}

/// The date so many days after `time`, such as `2027-01-31`.
fn date_after(time: Timestamp, days: i64) -> String {
    // The days count from noon, because a day can have 23 or 25 hours.
    let noon = time_zone::read_time(&format::time(time, "%F 12:00")).unwrap_or(time);
    format::time(Timestamp(noon.0.saturating_add_signed(days * DAY_MS)), "%F")
}

/// Completes a time as lists show it in this year: `12 Nov 18:03:41`.
fn with_year(text: &str, now: Timestamp) -> String {
    let words: Vec<_> = text.split_whitespace().collect();
    let (date, clock) = words.split_at(words.iter().take_while(|word| !word.contains(':')).count());
    match date {
        [day, month] | [month, day] if day.len() <= 2 && month.chars().all(char::is_alphabetic) => {
            format!("{day} {month} {} {}", format::time(now, "%Y"), clock.join(" "))
        }
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(from: &str, to: &str) -> Result<String, FormErrors> {
        time_zone::within("Europe/Berlin", || {
            let range = TimeRange {
                from: from.into(),
                to: to.into(),
            };
            // Summer time began that night.
            let TimeLimits { since, until } = range.read(time_zone::read_time("2031-03-30 09:30").unwrap())?;
            let shown = [since, until].map(|time| time.map(|time| format::time(time, "%d. %T")).unwrap_or_default());
            Ok(shown.join("|"))
        })
    }

    #[test]
    fn a_range_is_read_as_people_mean_it() {
        for (from, to, expected) in [
            ("", " ", "|"),
            ("22:00", "6:00", "29. 22:00:00|30. 06:00:59"),
            ("9:00", "10:00:05", "30. 09:00:00|30. 10:00:05"),
            ("2h", "30 minutes ago", "30. 07:30:00|30. 09:00:00"),
            ("Yesterday", "today", "29. 00:00:00|30. 23:59:59"),
            ("yesterday 18:00", "", "29. 18:00:00|"),
            ("28 Mar 16:24:52", "28 Mar 16:25:03", "28. 16:24:52|28. 16:25:03"),
            ("27 Mar", "March 28", "27. 00:00:00|28. 23:59:59"),
            ("28.03.2031", "2031-03-28", "28. 00:00:00|28. 23:59:59"),
        ] {
            assert_eq!(read(from, to).unwrap(), expected, "{from} to {to}");
        }
        for (from, to, field) in [
            ("soon", "", "from"),
            ("", "3/4/2031", "to"),
            ("1h", "2h", "to"),
            ("25:00", "", "from"),
        ] {
            assert!(read(from, to).unwrap_err().field(field).is_some(), "{from} to {to}");
        }
    }
}
