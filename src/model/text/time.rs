//! Dates and times as people, Unix, databases and spreadsheets write them.

use jiff::Timestamp;
use jiff::civil::{Date, Time};

const DAY_MILLIS: i64 = 86_400_000;
/// 1 January 1970 as the day number of a spreadsheet.
const SPREADSHEET_EPOCH: i64 = 25_569;
/// The end of the year 9999, in milliseconds since 1970.
const LAST_MILLIS: i64 = 253_402_300_799_999;

/// English and German names; three letters are enough.
const MONTHS: [&str; 12] = [
    "january januar",
    "february februar",
    "march märz mrz",
    "april",
    "may mai",
    "june juni",
    "july juli",
    "august",
    "september",
    "october oktober",
    "november",
    "december dezember",
];
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// Why a text is no time. The message follows the name of the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error("must be a date such as 2031-03-24, or a time such as 2031-03-24T10:00:00Z")]
    Unknown,
    #[error("does not show which number is the day, month or year: write it as year-month-day, such as 2031-03-24")]
    Ambiguous,
    #[error("is a number that is no date: write it such as 2031-03-24, or as seconds since 1970")]
    Number,
    #[error("has an unknown time zone: write UTC, or an offset such as +01:00")]
    Zone,
    #[error("must be between the years 1970 and 9999")]
    Range,
}

/// Parses a time from 1970 on. A date alone is the start of that day, and a time without a zone is UTC.
///
/// A number is a day of a spreadsheet, `yyyymmdd`, or seconds or milliseconds since 1970, by its length.
/// With dots the day comes first, as in every country that writes them. `3/4/2031` is refused.
pub fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    parse_time_in(text, None)
}

/// Which number comes first in a date that has only numbers, and ends with its year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// Works like [`parse_time`]. With an order, a date that does not fit it is refused.
pub fn parse_time_in(text: &str, order: Option<DateOrder>) -> Result<Timestamp, TimeError> {
    let text = text.trim();
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let millis = if is_digits(whole) && is_digits(fraction) {
        from_number(whole, fraction).ok_or(TimeError::Number)?
    } else if let Ok(time) = text.parse::<Timestamp>() {
        if time < Timestamp::UNIX_EPOCH {
            return Err(TimeError::Range);
        }
        return Ok(time);
    } else {
        from_words(&text.to_lowercase(), order)?
    };
    if !(0..=LAST_MILLIS).contains(&millis) {
        return Err(TimeError::Range);
    }
    // Databases write 9999-12-31 for "never", which is a day after the last `Timestamp`.
    Timestamp::from_millisecond(millis.min(Timestamp::MAX.as_second() * 1000)).map_err(|_| TimeError::Range)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The digits after a decimal point, as a part of `unit`.
fn part_of(unit: i64, fraction: &str) -> Option<i64> {
    let fraction: f64 = format!("0.{fraction}").parse().ok()?;
    Some((fraction * unit as f64).round() as i64)
}

fn from_number(digits: &str, fraction: &str) -> Option<i64> {
    let number: i64 = digits.parse().ok()?;
    let seconds = || Some(number * 1000 + part_of(1000, fraction)?);
    match digits.len() {
        _ if digits.starts_with('0') => None,
        5 if number >= SPREADSHEET_EPOCH => {
            Some((number - SPREADSHEET_EPOCH) * DAY_MILLIS + part_of(86_400, fraction)? * 1000)
        }
        8 => from_compact(digits),
        9..=11 => seconds(),
        // The last day of 9999.
        12 if (253_402_214_400..=253_402_300_799).contains(&number) => seconds(),
        12 | 14 => from_compact(digits).or(Some(number)),
        13 | 15 => Some(number),
        16 => Some(number / 1000),
        _ => None,
    }
}

/// Reads `yyyymmdd`, with or without `hhmm` and `ss`.
fn from_compact(digits: &str) -> Option<i64> {
    let pair = |at: usize| digits.get(at..at + 2).map_or(Some(0), |pair| pair.parse::<i8>().ok());
    let year = digits.get(..4)?.parse::<i16>().ok();
    let year = year.filter(|year| matches!(year, 1970..=2999 | 9999))?;
    let time = Time::new(pair(8)?, pair(10)?, pair(12)?, 0).ok()?;
    Some(millis_of(Date::new(year, pair(4)?, pair(6)?).ok()?, time))
}

fn millis_of(date: Date, time: Time) -> i64 {
    let epoch = jiff::civil::date(1970, 1, 1).to_datetime(Time::midnight());
    date.to_datetime(time).duration_since(epoch).as_secs() * 1000
}

fn from_words(text: &str, order: Option<DateOrder>) -> Result<i64, TimeError> {
    let Some((before, _)) = text.split_once(':') else {
        return Ok(millis_of(parse_date(text, order)?, Time::midnight()));
    };
    let date = before.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let (_, rest) = text.split_at(date.len());
    let is_clock = |letter: char| letter.is_ascii_digit() || matches!(letter, ':' | '.');
    let (clock, rest) = rest.split_at(rest.find(|letter| !is_clock(letter)).unwrap_or(rest.len()));
    // The `T` of ISO 8601.
    let without_t = date.strip_suffix('t');
    let without_t = without_t.filter(|date| date.ends_with(|letter: char| letter.is_ascii_digit()));
    let mut date = without_t.unwrap_or(date).to_owned();
    let mut is_afternoon = None;
    let mut offset = 0;
    // JavaScript adds the name of the zone in brackets.
    let rest = rest
        .split_once(" (")
        .filter(|(zone, _)| zone.contains(['+', '-']))
        .map_or(rest, |(zone, _)| zone);
    for word in rest.split_whitespace() {
        match word {
            "am" | "a.m." => is_afternoon = Some(false),
            "pm" | "p.m." => is_afternoon = Some(true),
            "z" | "utc" | "gmt" => {}
            // `date` writes the year last.
            year if year.len() == 4 && is_digits(year) => date.extend([" ", year]),
            zone => offset = offset_seconds(zone).ok_or(TimeError::Zone)?,
        }
    }
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let time = parse_clock(clock, is_afternoon).ok_or(TimeError::Unknown)?;
    let fraction = part_of(1000, fraction).ok_or(TimeError::Unknown)?;
    Ok(millis_of(parse_date(&date, order)?, time) + fraction.min(999) - offset * 1000)
}

fn parse_clock(clock: &str, is_afternoon: Option<bool>) -> Option<Time> {
    let numbers: Option<Vec<i8>> = clock.split(':').map(|number| number.parse().ok()).collect();
    let (hour, minute, second) = match *numbers?.as_slice() {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = match is_afternoon {
        None => hour,
        Some(is_afternoon) if (1..=12).contains(&hour) => hour % 12 + 12 * i8::from(is_afternoon),
        Some(_) => return None,
    };
    Time::new(hour, minute, second, 0).ok()
}

/// `+01`, `+0100` or `+01:00`, also after `utc` or `gmt`.
fn offset_seconds(zone: &str) -> Option<i64> {
    let (sign, digits) = zone
        .trim_start_matches("utc")
        .trim_start_matches("gmt")
        .split_at_checked(1)?;
    let digits = digits.replacen(':', "", 1);
    if !is_digits(&digits) {
        return None;
    }
    let number: i64 = digits.parse().ok()?;
    let (hours, minutes) = if digits.len() <= 2 {
        (number, 0)
    } else {
        (number / 100, number % 100)
    };
    if hours > 14 || minutes >= 60 {
        return None;
    }
    let seconds = hours * 3600 + minutes * 60;
    match sign {
        "+" => Some(seconds),
        "-" => Some(-seconds),
        _ => None,
    }
}

fn date_of(year: &str, month: &str, day: &str) -> Option<Date> {
    let year = match (year.len(), year.parse::<i16>().ok()?) {
        (4, year) => year,
        // POSIX reads two digits as a year from 1969 to 2068.
        (2, year) => year + if year < 69 { 2000 } else { 1900 },
        _ => return None,
    };
    Date::new(year, month.parse().ok()?, day.parse().ok()?).ok()
}

/// Tries each order of day, month and year that people use. Exactly one date must result.
fn parse_date(text: &str, order: Option<DateOrder>) -> Result<Date, TimeError> {
    let is_among = |word: &str, names: &str| word.len() >= 3 && names.split(' ').any(|name| name.starts_with(word));
    let mut numbers = Vec::new();
    let mut named_month = None;
    for word in text.split([' ', '\u{a0}', '\u{202f}', ',', '.', '/', '-']) {
        let ordinal = ["st", "nd", "rd", "th"].iter().find_map(|end| word.strip_suffix(end));
        let number = ordinal.unwrap_or(word);
        if is_digits(number) {
            numbers.push(number);
        } else if let Some(index) = MONTHS.iter().position(|names| is_among(word, names))
            && named_month.is_none()
        {
            named_month = Some((index + 1).to_string());
        } else if !["", "at", "of"].contains(&word) && !is_among(word, WEEKDAYS) {
            return Err(TimeError::Unknown);
        }
    }
    let orders = match (named_month.as_deref(), numbers.as_slice()) {
        (Some(month), &[first, last]) => vec![date_of(last, month, first), date_of(first, month, last)],
        (None, &[a, b, c]) if a.len() <= 2 && order == Some(DateOrder::DayFirst) => vec![date_of(c, b, a)],
        (None, &[a, b, c]) if a.len() <= 2 && order == Some(DateOrder::MonthFirst) => vec![date_of(c, a, b)],
        (None, &[a, b, c]) if text.contains('.') => vec![date_of(a, b, c), date_of(c, b, a)],
        (None, &[a, b, c]) => vec![date_of(a, b, c), date_of(c, b, a), date_of(c, a, b)],
        _ => return Err(TimeError::Unknown),
    };
    let dates: Vec<Date> = orders.into_iter().flatten().collect();
    let first = *dates.first().ok_or(TimeError::Unknown)?;
    // `99` can be 1999 or a far expiry.
    let is_century_unclear = first.year() < 2000 && numbers.iter().all(|number| number.len() < 4);
    if is_century_unclear || dates.iter().any(|other| *other != first) {
        return Err(TimeError::Ambiguous);
    }
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::{TimeError, parse_time};

    #[test]
    fn every_spelling_gives_the_same_time() {
        let day = "2031-03-24| 2031/3/24 |20310324|24.03.2031|24. 3. 2031|3/24/2031|24/03/2031|24-03-2031|3/24/31|\
            24 March 2031|Mar 24, 2031|Monday, March 24th, 2031|24-MAR-2031|24. März 2031|47931|47931.0|1932076800|\
            1932076800.0|1932076800000|1932076800000000|3/24/2031 12:00 AM";
        let afternoon = "2031-03-24T15:00:00Z|2031-03-24T15:00|2031-03-24 15:00:00|2031-03-24 15:00:00.000+00|\
            2031-03-24 16:00:00 +01:00|2031-03-24 15:00:00 +0000 UTC|24.03.2031 15:00|3/24/2031 3:00:00 PM|\
            Mon, 24 Mar 2031 10:00:00 -0500|Mon Mar 24 15:00:00 UTC 2031|47931.625|47931,625|20310324150000|\
            Mon Mar 24 2031 16:00:00 GMT+0100 (Central European Time)|March 24, 2031 at 3:00pm";
        for (texts, expected) in [
            (day, "2031-03-24T00:00:00Z"),
            (afternoon, "2031-03-24T15:00:00Z"),
            ("04.03.2031|2031-03-04|4 Mar 2031", "2031-03-04T00:00:00Z"),
            ("3/3/2031", "2031-03-03T00:00:00Z"),
            ("9999-12-31|9999-12-31T23:59:59Z|253402300799", "9999-12-30T22:00:00Z"),
        ] {
            for text in texts.split('|') {
                assert_eq!(parse_time(text), Ok(expected.parse().unwrap()), "{text}");
            }
        }
    }

    #[test]
    fn nothing_is_guessed() {
        for (texts, expected) in [
            (
                "3/4/2031|04-03-2031 10:00|24.03.31|24-Mar-31|12/31/99",
                TimeError::Ambiguous,
            ),
            ("0|1|2031|24032031|310324|99999999999999999999", TimeError::Number),
            ("2031-03-24 10:00 CST|2031-03-24 10:00 +99", TimeError::Zone),
            ("1969-12-31|1969-12-31T00:00:00Z", TimeError::Range),
            (
                "|soon|2031-02-30|2031-24-03|March 2031|1.93E+09|-1|2031-03-24 25:00|10:00",
                TimeError::Unknown,
            ),
        ] {
            for text in texts.split('|') {
                assert_eq!(parse_time(text), Err(expected), "{text}");
            }
        }
    }
}
