//! The fields *From* and *To* of a list's filter.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_model::auth::Timestamp;
use portcullis_model::fields::parse_duration;
use portcullis_model::text::TimeError;
use serde::Deserialize;

use super::{Field, FormErrors, format, text};
use crate::web::time_zone;

const HOUR_MS: u64 = 3_600_000;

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

    /// The first and the last time. *To* includes all of its day, minute or second.
    pub(crate) fn read(&self, now: Timestamp) -> Result<(Option<Timestamp>, Option<Timestamp>), FormErrors> {
        let mut errors = FormErrors::default();
        let mut field = |name, text: &str, after: Option<Timestamp>| {
            let text = Some(text.trim().to_lowercase()).filter(|text| !text.is_empty())?;
            let why = |error: TimeError| match error {
                TimeError::Unknown | TimeError::Number => {
                    "must be a time such as `22:00`, `2027-01-31 18:00` or `12h`".to_owned()
                }
                other => other.to_string(),
            };
            period(&text, now, after)
                .map_err(|error| errors.add(name, why(error)))
                .ok()
        };
        let since = field("from", &self.from, None).map(|(first, _)| first);
        let until = field("to", &self.to, since).map(|(_, last)| last);
        if until.is_some() && until < since {
            errors.add("to", "must be later than From");
        }
        if errors.is_empty() {
            Ok((since, until))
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

/// The first and last millisecond that a text means. A time of day is the first one from `after` on, or else the last one until now.
fn period(text: &str, now: Timestamp, after: Option<Timestamp>) -> Result<(Timestamp, Timestamp), TimeError> {
    // From noon, because a day can have 23 or 25 hours.
    let day = |near: Timestamp, days: i64| {
        let noon = time_zone::read_time(&format::time(near, "%F 12:00")).unwrap_or(near);
        format::time(
            Timestamp(noon.0.saturating_add_signed(days * 24 * HOUR_MS.cast_signed())),
            "%F",
        )
    };
    let first = if text.split_once(':').is_some_and(|(hour, _)| hour.len() <= 2) {
        let on = |days| time_zone::read_time(&format!("{} {text}", day(after.unwrap_or(now), days)));
        match (on(0)?, after) {
            (time, Some(after)) if time < after => on(1)?,
            (time, None) if time > now => on(-1)?,
            (time, _) => time,
        }
    } else if let Ok(age) = parse_duration(text.trim_end_matches(" ago")) {
        let time = Timestamp(now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
        return Ok((time, time));
    } else {
        let text = with_year(text, now);
        time_zone::read_time(&text.replace("today", &day(now, 0)).replace("yesterday", &day(now, -1)))?
    };
    let next = match text.matches(':').count() {
        0 if format::time(first, "%T") == "00:00:00" => time_zone::read_time(&day(first, 1))?,
        1 => first.plus(Duration::from_secs(60)),
        _ => first.plus(Duration::from_secs(1)),
    };
    Ok((first, Timestamp(next.0.saturating_sub(1))))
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
            let (since, until) = range.read(time_zone::read_time("2031-03-30 09:30").unwrap())?;
            let shown = [since, until].map(|time| time.map_or_else(String::new, |time| format::time(time, "%d. %T")));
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
