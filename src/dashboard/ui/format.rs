//! Formats numbers, times and durations for pages.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_model::auth::Timestamp;
pub(crate) use portcullis_server::words::{count, count_of};

use crate::web::time_zone;

// Lengths in seconds.
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const WEEK: u64 = 7 * DAY;

/// Older metrics show their age.
const OUTDATED: Duration = Duration::from_secs(3);

/// A number that has a decimal only below 10: `0`, `0.4`, `1,251`.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 {
        ((value * 10.0).round() / 10.0).to_string()
    } else {
        count(value.round() as u64)
    }
}

/// A share such as `34.4%`. Rounding never makes it 0% or 100%.
pub(crate) fn percent(part: f64, whole: f64) -> String {
    let share = part * 100.0 / whole;
    if share >= 100.0 {
        "100%".to_owned()
    } else if share > 0.0 {
        format!("{:.1}%", share.clamp(0.1, 99.9))
    } else {
        "0%".to_owned()
    }
}

/// Short duration: `0.31 ms`, `12 ms`, `1.2 s`.
pub(crate) fn latency(time: Duration) -> String {
    let millis = time.as_secs_f64() * 1e3;
    if time.is_zero() {
        String::new()
    } else if millis < 0.01 {
        "< 0.01 ms".to_owned()
    } else if millis < 10.0 {
        format!("{millis:.2} ms")
    } else if millis < 1000.0 {
        format!("{millis:.0} ms")
    } else {
        format!("{:.1} s", millis / 1e3)
    }
}

/// Long duration: `9 s`, `4 min`, `3 h`, `2 d`.
pub(crate) fn rounded(time: Duration) -> String {
    let seconds = time.as_secs();
    if seconds < MINUTE {
        format!("{seconds} s")
    } else if seconds < HOUR {
        format!("{} min", seconds / MINUTE)
    } else if seconds < 2 * DAY {
        format!("{} h", seconds / HOUR)
    } else {
        format!("{} d", seconds / DAY)
    }
}

/// A time to wait, rounded up: `1 second`, `32 seconds`, `24 hours`.
pub(crate) fn wait(time: Duration) -> String {
    let seconds = time.as_millis().div_ceil(1000).max(1) as u64;
    if seconds <= 90 {
        count_of(seconds, "second")
    } else if seconds <= 90 * MINUTE {
        count_of(seconds.div_ceil(MINUTE), "minute")
    } else {
        count_of(seconds.div_ceil(HOUR), "hour")
    }
}

/// Duration as forms accept it: `500ms`, `90s`, `5m`, `12h`.
pub(crate) fn duration(time: Duration) -> String {
    let seconds = time.as_secs();
    if time.subsec_millis() != 0 {
        format!("{}ms", time.as_millis())
    } else if seconds >= HOUR && seconds.is_multiple_of(HOUR) {
        format!("{}h", seconds / HOUR)
    } else if seconds >= MINUTE && seconds.is_multiple_of(MINUTE) {
        format!("{}m", seconds / MINUTE)
    } else {
        format!("{seconds}s")
    }
}

/// Size: `412 KiB`.
pub(crate) fn bytes(number: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut text = format!("{number} B");
    let mut left = number;
    for unit in UNITS {
        if left < 1024 {
            break;
        }
        let tenths = left % 1024 * 10 / 1024;
        left /= 1024;
        text = if left < 10 {
            format!("{left}.{tenths} {unit}")
        } else {
            format!("{left} {unit}")
        };
    }
    text
}

/// A whole time: `2027-01-31 12:00:00 UTC`.
pub(crate) fn date_time(at: Timestamp) -> String {
    time(at, "%F %T %Z")
}

/// A time in the browser's zone, in the notation of `strftime`.
pub(crate) fn time(at: Timestamp, pattern: &str) -> String {
    jiff_timestamp(at)
        .map(|time| {
            time.to_zoned_datetime(time_zone::current())
                .strftime(pattern)
                .to_string()
        })
        .unwrap_or_default()
}

fn rfc3339(time: Timestamp) -> String {
    jiff_timestamp(time).map(|time| time.to_string()).unwrap_or_default()
}

fn jiff_timestamp(time: Timestamp) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()
}

/// The time from `start` to `end`; zero if `end` is earlier.
pub(crate) fn time_between(start: Timestamp, end: Timestamp) -> Duration {
    Duration::from_millis(end.0.saturating_sub(start.0))
}

/// A past time such as `just now`, `7 min ago`, `12 Nov 2026`, with the exact time as tooltip.
pub(crate) fn ago(now: Timestamp, at: Timestamp) -> Markup {
    let age = time_between(at, now);
    let text = match age.as_secs() {
        ..MINUTE => "just now".to_owned(),
        MINUTE..WEEK => format!("{} ago", rounded(age)),
        _ => time(at, "%-d %b %Y"),
    };
    with_exact_time(at, &text)
}

/// A time such as `12 Nov 18:03:41`. The year is shown unless it is the current one.
pub(crate) fn moment(now: Timestamp, at: Timestamp) -> Markup {
    let is_this_year = time(now, "%Y") == time(at, "%Y");
    with_exact_time(at, &time(at, if is_this_year { "%-d %b %T" } else { "%-d %b %Y %T" }))
}

fn with_exact_time(at: Timestamp, text: &str) -> Markup {
    html! { time datetime=(rfc3339(at)) title=(date_time(at)) { (text) } }
}

/// A duration without seconds, so that live updates do not change the text every second.
pub(crate) fn minutes(time: Duration) -> String {
    if time < Duration::from_secs(60) {
        "< 1 min".to_owned()
    } else {
        rounded(time)
    }
}

/// Age of metrics that are updated every second.
pub(crate) fn age(age: Duration) -> String {
    if age < OUTDATED { "now".to_owned() } else { rounded(age) }
}

/// A day in UTC, whatever the zone of the browser: `3 Jan 2027`.
pub(crate) fn day(start: Timestamp) -> String {
    jiff_timestamp(start)
        .map(|time| time.strftime("%-d %b %Y").to_string())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{bytes, duration, latency, number, percent, rounded};

    #[test]
    fn durations_can_be_parsed_again() {
        for text in ["5m", "90s", "12h", "250ms"] {
            assert_eq!(duration(portcullis_model::fields::parse_duration(text).unwrap()), text);
        }
        assert_eq!(duration(Duration::from_secs(300)), "5m");
    }

    #[test]
    fn durations_are_rounded() {
        assert_eq!(latency(Duration::from_micros(310)), "0.31 ms");
        assert_eq!(latency(Duration::from_millis(1234)), "1.2 s");
        assert_eq!(rounded(Duration::from_secs(7200)), "2 h");
    }

    #[test]
    fn numbers_are_rounded_without_hiding_failures() {
        assert_eq!([0.0, 0.44, 1251.3].map(number), ["0", "0.4", "1,251"]);
        assert_eq!(
            [0.0, 1.0, 99_999.0].map(|part| percent(part, 1e5)),
            ["0%", "0.1%", "99.9%"]
        );
        assert_eq!((percent(0.0, 0.0), bytes(1536)), ("0%".into(), "1.5 KiB".into()));
    }
}
