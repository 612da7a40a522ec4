//! Shortens an error until it fits the trailers of a gRPC response.
//!
//! A client that gets more than its limit reports RESOURCE_EXHAUSTED in place of the error, and its caller retries in vain.

use http::HeaderMap;
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt as _};

/// gRPC's `PROTOCOL-HTTP2.md` suggests a limit of 8 KiB to clients. The rest is for the headers that the port and proxies add.
const MAX_TRAILER_BYTES: usize = 7 << 10;
/// HTTP/2 counts this for each field, beside its name and its value (RFC 9113, section 6.5.2).
const FIELD_OVERHEAD_BYTES: usize = 32;
/// Texts are shortened in steps from this size.
const FIRST_TEXT_BYTES: usize = 2048;

/// Keeps the code and the reason. It first leaves out the last violations, and then the ends of the longest texts.
pub(super) fn shorten_to_fit(trailers: &mut HeaderMap) {
    if encoded_bytes(trailers) <= MAX_TRAILER_BYTES {
        return;
    }
    let Some(status) = Status::from_header_map(trailers) else {
        return;
    };
    let details = status.get_error_details();
    let mut violations = details.bad_request().map_or(0, |bad| bad.field_violations.len());
    let mut text_bytes = FIRST_TEXT_BYTES;
    while encoded_bytes(trailers) > MAX_TRAILER_BYTES && text_bytes > 0 {
        let message = truncate(status.message(), text_bytes);
        let shorter = Status::with_error_details(status.code(), message, shortened(&details, violations, text_bytes));
        // Both fields are encoded, so they are valid in a header.
        let _valid = shorter.add_header(trailers);
        if violations > 1 {
            violations -= 1;
        } else {
            text_bytes = text_bytes * 3 / 4;
        }
    }
}

fn encoded_bytes(trailers: &HeaderMap) -> usize {
    let fields = trailers.iter();
    fields
        .map(|(name, value)| name.as_str().len() + value.len() + FIELD_OVERHEAD_BYTES)
        .sum()
}

fn shortened(whole: &ErrorDetails, violations: usize, text_bytes: usize) -> ErrorDetails {
    let mut details = whole.clone();
    if let Some(mut info) = whole.error_info().cloned() {
        for value in info.metadata.values_mut() {
            *value = truncate(value, text_bytes);
        }
        details.set_error_info(info.reason, info.domain, info.metadata);
    }
    if let Some(bad) = whole.bad_request() {
        details.set_bad_request(Vec::from_iter(bad.field_violations.iter().take(violations).cloned()));
    }
    details
}

/// Ends a text with `…` if it has more bytes.
pub(super) fn truncate(text: &str, bytes: usize) -> String {
    match text.char_indices().find(|(at, _)| *at >= bytes) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use portcullis_model::auth::Reason;
    use portcullis_model::fields::Violation;
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

    use super::*;
    use crate::admin::{AdminError, UnavailableReason};
    use crate::login::LoginError;

    /// Each byte of these texts can need three in a header.
    fn text() -> impl Strategy<Value = String> {
        let part = prop_oneof![any::<String>(), "[ a%é\u{1F511}]{1,4}"];
        let repetitions = prop_oneof![0..4_usize, 0..300_usize, 0..3000_usize];
        (part, repetitions).prop_map(|(part, repetitions)| part.repeat(repetitions))
    }

    fn error() -> impl Strategy<Value = Status> {
        let violation = (text(), text()).prop_map(|(field, why)| Violation { field, why });
        let unavailable = |why| AdminError::Unavailable {
            reason: UnavailableReason::NoQuorum,
            why,
            retry_after: Duration::from_secs(1),
            unknown: true,
        };
        let undecided = |message| LoginError::Undecided {
            reason: Reason::Stale,
            message,
        };
        prop_oneof![
            vec(violation, 1..40).prop_map(|violations| AdminError::Invalid(violations).into()),
            (text(), text()).prop_map(|(kind, name)| AdminError::NotFound { kind, name }.into()),
            (text(), text())
                .prop_map(|(user_id, authenticator)| AdminError::UserExists { user_id, authenticator }.into()),
            text().prop_map(|why| AdminError::Precondition(why).into()),
            text().prop_map(move |why| unavailable(why).into()),
            text().prop_map(move |message| undecided(message).into()),
            text().prop_map(Status::not_found),
        ]
    }

    fn trailers_of(status: &Status) -> HeaderMap {
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).unwrap();
        shorten_to_fit(&mut trailers);
        trailers
    }

    proptest! {
        #[test]
        fn every_error_fits_and_keeps_what_callers_act_on(whole in error()) {
            let trailers = trailers_of(&whole);
            prop_assert!(encoded_bytes(&trailers) <= MAX_TRAILER_BYTES);

            let sent = Status::from_header_map(&trailers).unwrap();
            let reason = |status: &Status| status.get_details_error_info().map(|info| info.reason);
            let outcome = |status: &Status| status.get_details_error_info()?.metadata.remove("outcome");
            let delay = |status: &Status| status.get_details_retry_info()?.retry_delay;
            let violation = |status: &Status| Some(status.get_details_bad_request()?.field_violations[0].field.clone());
            prop_assert_eq!(sent.code(), whole.code());
            prop_assert_eq!(reason(&sent), reason(&whole));
            prop_assert_eq!(outcome(&sent), outcome(&whole));
            prop_assert_eq!(delay(&sent), delay(&whole));
            prop_assert_eq!(violation(&sent), violation(&whole));
            prop_assert!(sent.message().chars().take(100).eq(whole.message().chars().take(100)));
        }
    }

    #[test]
    fn an_error_that_loses_violations_says_how_many_there_were() {
        let violation = Violation::new("topic", "is bad ".repeat(60));
        let whole = Status::from(AdminError::Invalid(vec![violation; 30]));
        let sent = Status::from_header_map(&trailers_of(&whole)).unwrap();
        let listed = sent.get_details_bad_request().unwrap().field_violations.len();
        assert!((10..30).contains(&listed), "{listed}");
        assert_eq!(sent.message(), "invalid request: 30 violations");
    }
}
