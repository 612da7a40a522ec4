//! Formats errors for standard error, as text or as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;

use portcullis_client::ClientError;
use portcullis_model::fields::is_empty;
use portcullis_model::text::printable;
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::layout::screen;
use super::output::{OutputFormat, note, note_verbatim, printable_json};

/// What to do about an error. Add it with `anyhow::Error::context`.
#[derive(Debug)]
pub(in crate::cli) struct Hint(pub(in crate::cli) String);

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Prints an error on standard error. JSON takes one line, so that it can be told from warnings.
pub(in crate::cli) fn report(error: &anyhow::Error, format: OutputFormat) {
    match format {
        OutputFormat::Table => note(&format!("error: {}", describe(error))),
        OutputFormat::Json => note_verbatim(&printable_json(&to_json(error).to_string())),
    }
}

/// Formats an error. For a gRPC status, the invalid fields, the reason and the retry delay follow the message.
pub(in crate::cli) fn describe(error: &anyhow::Error) -> String {
    let mut text = message(error, error.downcast_ref::<Status>().map(describe_status));
    if let Some(Hint(hint)) = error.downcast_ref() {
        text = format!("{text}\n  {}", printable(hint));
    }
    text
}

/// Joins the causes, without the hint. `status` stands for a gRPC status among them.
fn message(error: &anyhow::Error, status: Option<String>) -> String {
    let hint = error.downcast_ref::<Hint>().map(Hint::to_string);
    let causes = error.chain().take_while(|cause| !cause.is::<Status>());
    let causes = causes
        .map(ToString::to_string)
        .filter(|cause| Some(cause) != hint.as_ref());
    causes.chain(status).collect::<Vec<_>>().join(": ")
}

fn status_message(status: &Status) -> &str {
    match status.message() {
        "" => status.code().description(),
        message => message,
    }
}

fn describe_status(status: &Status) -> String {
    let details = status.get_error_details();
    let violations = details.bad_request().map_or(&[][..], |bad| &bad.field_violations);
    let message = match status_message(status) {
        // The message repeats the violations for callers that ignore details.
        message if !violations.is_empty() => message.split(": `").next().unwrap_or(message),
        message => message,
    };
    let mut text = printable(message).into_owned();
    // Writing to a string cannot fail.
    for violation in violations {
        let field = printable(&violation.field);
        let why = printable(&violation.description);
        let _ = write!(text, "\n  `{field}`: {why}");
    }
    // On a terminal the reason would only repeat the message.
    if let Some(info) = details.error_info()
        && screen().stderr.is_none()
    {
        let mut metadata: Vec<_> = info
            .metadata
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        metadata.sort();
        let _ = write!(text, "\n  reason: {}", printable(&info.reason));
        if !metadata.is_empty() {
            let _ = write!(text, " ({})", printable(&metadata.join(", ")));
        }
    } else if details
        .error_info()
        .is_some_and(|info| info.metadata.contains_key("outcome"))
    {
        text.push_str("\n  The change may have been applied.");
    }
    if let Some(delay) = details.retry_info().and_then(|retry| retry.retry_delay) {
        let _ = write!(text, "\n  Try again in {delay:?}.");
    }
    text
}

fn to_json(error: &anyhow::Error) -> Value {
    let status = error.downcast_ref::<Status>();
    let code = if let Some(status) = status {
        code_name(status.code())
    } else if matches!(
        error.downcast_ref::<ClientError>(),
        Some(ClientError::Unreachable { .. })
    ) {
        code_name(Code::Unavailable)
    } else if error.is::<UsageError>() {
        "USAGE".to_owned()
    } else {
        "FAILED".to_owned()
    };

    let details = status.map(|status| status.get_error_details()).unwrap_or_default();
    let violations = details.bad_request().into_iter().flat_map(|bad| &bad.field_violations);
    let violations = violations.map(|one| json!({"field": one.field, "description": one.description}));
    let violations: Vec<_> = violations.collect();
    let mut fields = json!({
        "code": code,
        "message": message(error, status.map(status_message).map(str::to_owned)),
        "reason": details.error_info().map(|info| &info.reason),
        "metadata": details.error_info().map(|info| BTreeMap::from_iter(&info.metadata)),
        "violations": violations,
        "hint": error.downcast_ref::<Hint>().map(Hint::to_string),
    });
    if let Value::Object(fields) = &mut fields {
        fields.retain(|_, value| !is_empty(value));
    }
    json!({ "error": fields })
}

/// The name of a code in gRPC's specification, such as `NOT_FOUND`.
fn code_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// The arguments are invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(in crate::cli) struct UsageError(pub(in crate::cli) String);

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    fn mismatch() -> anyhow::Error {
        let mut details = ErrorDetails::new();
        details.add_bad_request_violation("id", "is too long");
        details.add_bad_request_violation("timeout", "is too short");
        let metadata = HashMap::from([("revision".into(), "7".into())]);
        details.set_error_info("REVISION_MISMATCH", "portcullis", metadata);
        let message = "invalid request: `id`: is too long; `timeout`: is too short";
        Status::with_error_details(Code::FailedPrecondition, message, details).into()
    }

    #[test]
    fn a_status_is_shown_with_each_invalid_field_once_and_its_reason() {
        assert_eq!(
            describe(&mismatch()),
            "invalid request\n  `id`: is too long\n  `timeout`: is too short\n  reason: REVISION_MISMATCH (revision=7)"
        );
    }

    #[test]
    fn errors_are_shown_with_their_causes_and_then_the_hint() {
        let error = anyhow::anyhow!("no such file").context("cannot read `users.csv`");
        assert_eq!(describe(&error), "cannot read `users.csv`: no such file");
        let error = anyhow::Error::new(Status::not_found("no user `a\nb`")).context("nothing was changed");
        assert_eq!(
            describe(&error.context(Hint("Try `ab`.".into()))),
            "nothing was changed: no user `a\u{fffd}b`\n  Try `ab`."
        );
    }

    #[test]
    fn json_has_the_code_and_the_details_of_a_status() {
        let json = to_json(&mismatch().context(Hint("Read it again.".into())));
        let error = &json["error"];
        assert_eq!(
            [&error["code"], &error["reason"]],
            ["FAILED_PRECONDITION", "REVISION_MISMATCH"]
        );
        assert_eq!(
            [&error["violations"][1]["field"], &error["metadata"]["revision"]],
            ["timeout", "7"]
        );
        assert_eq!(error["hint"], "Read it again.");
        assert_eq!(
            to_json(&anyhow::anyhow!("no such file")),
            json!({"error": {"code": "FAILED", "message": "no such file"}})
        );
    }
}
