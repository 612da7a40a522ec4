//! The time zone of the browser. Pages show times in it, and read times in it. Without scripts it is UTC.

use std::sync::LazyLock;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use portcullis_model::auth::Timestamp;
use portcullis_model::text::{TimeError, parse_time};

use super::cookies;

/// The page's script sets this cookie to a name such as `Europe/Berlin`.
const COOKIE: &str = "zone";

/// The container image has no database of zones.
static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

tokio::task_local! {
    static ZONE: TimeZone;
}

/// Handles a request in the zone of its browser.
pub(crate) async fn use_browser_zone(request: Request, next: Next) -> Response {
    let zone = cookies::read(request.headers(), COOKIE).and_then(|name| ZONES.get(&name).ok());
    ZONE.scope(zone.unwrap_or(TimeZone::UTC), next.run(request)).await
}

/// Lets a new task keep the zone of the running request.
pub(crate) fn inherit<F: Future>(task: F) -> impl Future<Output = F::Output> {
    ZONE.scope(current(), task)
}

pub(crate) fn current() -> TimeZone {
    ZONE.try_with(TimeZone::clone).unwrap_or(TimeZone::UTC)
}

pub(crate) fn name() -> String {
    current().iana_name().unwrap_or("UTC").to_owned()
}

/// Reads a time that an operator has typed. Unless it names a zone or counts from 1970, it is in the browser's zone.
pub(crate) fn read_time(text: &str) -> Result<Timestamp, TimeError> {
    let mut time = parse_time(text)?;
    if !is_absolute(text) {
        let as_typed = TimeZone::UTC.to_datetime(time);
        time = current().to_timestamp(as_typed).unwrap_or(time);
    }
    u64::try_from(time.as_millisecond())
        .map(Timestamp)
        .map_err(|_| TimeError::Range)
}

/// Whether a text means the same time in every zone.
fn is_absolute(text: &str) -> bool {
    let text = text.trim().to_lowercase();
    let after_hour = text.split_once(':').map_or("", |(_, rest)| rest);
    let has_zone = ["z", "+", "-", "utc", "gmt"]
        .iter()
        .any(|zone| after_hour.contains(zone));
    let counts_from_1970 = text.len() > "yyyymmdd".len() && text.parse::<f64>().is_ok();
    has_zone || counts_from_1970
}

#[cfg(test)]
pub(crate) fn within<T>(name: &str, run: impl FnOnce() -> T) -> T {
    ZONE.sync_scope(ZONES.get(name).unwrap(), run)
}

#[cfg(test)]
mod tests {
    use super::{read_time, within};
    use crate::ui::format;

    #[test]
    fn times_are_read_and_shown_in_the_zone_of_the_browser() {
        for (typed, shown) in [
            ("2031-01-31", "2031-01-31 00:00:00 CET"),
            ("31.07.2031 12:00", "2031-07-31 12:00:00 CEST"),
            ("2031-07-31T12:00:00Z", "2031-07-31 14:00:00 CEST"),
            ("2031-01-31 12:00 -05:00", "2031-01-31 18:00:00 CET"),
            ("1932076800", "2031-03-24 01:00:00 CET"),
        ] {
            assert_eq!(
                within("Europe/Berlin", || format::date_time(read_time(typed).unwrap())),
                shown
            );
        }
        assert_eq!(
            format::date_time(read_time("2031-01-31").unwrap()),
            "2031-01-31 00:00:00 UTC"
        );
        assert!(within("Asia/Calcutta", || read_time("1970-01-01").is_err()
            && read_time("9999-12-31").is_ok()));
    }
}
