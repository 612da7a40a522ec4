//! Tests of login spans.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry::trace::{SpanId, Status, TraceId};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use parking_lot::Mutex;
use portcullis_model::auth::{LoginStep, Reason, StepVerdict};

use super::super::settings::TraceSettings;
use super::{LoginSpan, Traces, parse_headers, read_headers};

const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const UNSAMPLED_CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
const START: Duration = Duration::from_secs(1_700_000_000);

#[derive(Clone, Debug, Default)]
struct Collected(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Collected {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().append(&mut batch);
        Ok(())
    }
}

/// Spans of a login; the parent comes last.
fn spans(sample_ratio: f64, login: &LoginSpan<'_>) -> Vec<SpanData> {
    let settings = TraceSettings {
        sample_ratio,
        ..TraceSettings::default()
    };
    let collected = Collected::default();
    let traces = Traces::with_exporter(collected.clone(), &settings, 1);
    traces.record(login);
    traces.stop(Duration::from_secs(20));
    std::mem::take(&mut *collected.0.lock())
}

fn step(authenticator: &str, verdict: StepVerdict, reason: Option<Reason>, millis: u64) -> LoginStep {
    LoginStep {
        authenticator: authenticator.into(),
        verdict,
        reason,
        detail: "only for operators".into(),
        took: Duration::from_millis(millis),
        times: Default::default(),
    }
}

fn login<'a>(traceparent: &'a str, steps: &'a [LoginStep]) -> LoginSpan<'a> {
    LoginSpan {
        method: "Authenticate",
        traceparent,
        started: START,
        took: Duration::from_millis(20),
        before_chain: Duration::from_millis(1),
        decision: "ALLOW",
        reason: None,
        authenticator: "second",
        steps,
    }
}

fn attribute(span: &SpanData, key: &str) -> String {
    let found = span.attributes.iter().find(|attribute| attribute.key.as_str() == key);
    found.map(|attribute| attribute.value.to_string()).unwrap_or_default()
}

#[test]
fn a_login_belongs_to_its_callers_trace_with_a_child_for_each_authenticator_that_was_asked() {
    let steps = [
        step("off", StepVerdict::Skipped, Some(Reason::Disabled), 0),
        step("first", StepVerdict::NotFound, Some(Reason::UnknownUser), 5),
        step("second", StepVerdict::Allowed, None, 7),
        step("third", StepVerdict::NotReached, None, 0),
    ];
    let spans = spans(0.0, &login(CALLER, &steps));
    let [first, second, whole] = &spans[..] else {
        panic!("{spans:?}")
    };
    let trace = TraceId::from_hex("0af7651916cd43dd8448eb211c80319c").unwrap();
    assert!(spans.iter().all(|span| span.span_context.trace_id() == trace));
    assert_eq!(whole.parent_span_id, SpanId::from_hex("b7ad6b7169203331").unwrap());
    assert_eq!(whole.name, "portcullis.v1.Login/Authenticate");
    assert_eq!(attribute(whole, "rpc.method"), "Authenticate");
    assert_eq!(attribute(whole, "portcullis.decision"), "ALLOW");
    assert_eq!(attribute(whole, "portcullis.authenticator"), "second");
    for (child, id, verdict, reason) in [
        (first, "first", "NOT_FOUND", "UNKNOWN_USER"),
        (second, "second", "ALLOWED", ""),
    ] {
        assert_eq!(child.parent_span_id, whole.span_context.span_id());
        assert_eq!(attribute(child, "portcullis.authenticator"), id);
        assert_eq!(attribute(child, "portcullis.verdict"), verdict);
        assert_eq!(attribute(child, "portcullis.reason"), reason);
    }
    let after = |millis| UNIX_EPOCH + START + Duration::from_millis(millis);
    assert_eq!((whole.start_time, whole.end_time), (after(0), after(20)));
    assert_eq!((first.start_time, first.end_time), (after(1), after(6)));
    assert_eq!((second.start_time, second.end_time), (after(6), after(13)));
    assert!(!format!("{spans:?}").contains("only for operators"));
}

#[test]
fn a_caller_decides_for_its_own_trace_and_the_ratio_for_others() {
    let traced = |ratio, traceparent| !spans(ratio, &login(traceparent, &[])).is_empty();
    assert!(traced(0.0, CALLER));
    assert!(!traced(1.0, UNSAMPLED_CALLER));
    for no_caller in [
        "",
        "nonsense",
        "00-00000000000000000000000000000000-b7ad6b7169203331-01",
    ] {
        assert!(traced(1.0, no_caller), "{no_caller}");
        assert!(!traced(0.0, no_caller), "{no_caller}");
    }
}

#[test]
fn a_failure_is_an_error_and_a_denial_is_none() {
    let failed = [step("first", StepVerdict::Failed, Some(Reason::BackendTimeout), 5)];
    let unavailable = LoginSpan {
        decision: "DENY",
        reason: Some(Reason::BackendUnavailable),
        ..login("", &failed)
    };
    let statuses = |login: &LoginSpan<'_>| {
        spans(1.0, login)
            .into_iter()
            .map(|span| span.status)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        statuses(&unavailable),
        [Status::error("BACKEND_TIMEOUT"), Status::error("BACKEND_UNAVAILABLE")]
    );
    let denied = [step(
        "first",
        StepVerdict::Denied,
        Some(Reason::BadUsernameOrPassword),
        5,
    )];
    let denial = LoginSpan {
        decision: "DENY",
        reason: Some(Reason::BadUsernameOrPassword),
        ..login("", &denied)
    };
    assert_eq!(statuses(&denial), [Status::Unset, Status::Unset]);
}

#[test]
fn headers_are_read_line_by_line_and_cannot_be_printed() {
    let headers = parse_headers("# the key\n\nX-Api-Key:  s3cret:x \nx-tenant: a\n").unwrap();
    assert_eq!(headers.get("x-api-key").unwrap().to_str().unwrap(), "s3cret:x");
    assert_eq!(headers.len(), 2);
    assert!(!format!("{headers:?}").contains("s3cret"), "{headers:?}");
}

#[test]
fn the_error_of_an_invalid_header_names_its_line_without_the_value() {
    for invalid in [
        "s3cret",
        "s3cret x: y",
        "a: s3cret\u{7f}",
        ": s3cret",
        "key-bin: s3cret",
    ] {
        let error = parse_headers(&format!("ok: x\n{invalid}\n")).unwrap_err();
        assert!(error.contains("line 2") && !error.contains("s3cret"), "{error}");
    }
    let endless = read_headers("/dev/zero".as_ref()).unwrap_err();
    assert!(endless.why.ends_with("the limit of 16 KiB"), "{}", endless.why);
}
