//! Reads `cases.txt`, and makes the first attempt of a case.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tonic::Status;

use crate::api::any_method::{AnyMethodClient, method_named};

/// What a repetition must get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    FirstResponse,
    Success,
    StartAgain,
    FirstResponseWithoutComparisons,
    SameRefusal,
}

pub(super) struct Case {
    preparations: Vec<&'static str>,
    /// The line of the repeated request, without its mark.
    pub(super) line: &'static str,
    pub(super) expected: Expected,
}

/// A request whose caller has lost the response.
pub(super) struct FirstAttempt {
    method: MethodDescriptor,
    messages: Vec<DynamicMessage>,
    pub(super) response: Result<Value, Status>,
}

pub(super) fn cases() -> Vec<Case> {
    cases_in(include_str!("cases.txt"))
}

pub(super) fn cases_in(text: &'static str) -> Vec<Case> {
    let mut cases = Vec::new();
    for paragraph in text.split("\n\n") {
        let mut preparations: Vec<_> = paragraph.lines().filter(|line| !line.starts_with('#')).collect();
        let Some(last) = preparations.pop() else { continue };
        let expected = match last.chars().next() {
            Some('~') => Expected::Success,
            Some('!') => Expected::StartAgain,
            Some('-') => Expected::FirstResponseWithoutComparisons,
            Some('x') => Expected::SameRefusal,
            _ => Expected::FirstResponse,
        };
        cases.push(Case {
            preparations,
            line: last.trim_start_matches(['~', '!', '-', 'x', ' ']),
            expected,
        });
    }
    cases
}

/// The request ID of a stream is in its header.
pub(super) fn has_request_id(request: &MessageDescriptor) -> bool {
    let header = request.get_field_by_name("header").map(|field| field.kind());
    let first = header.as_ref().and_then(|kind| kind.as_message()).unwrap_or(request);
    first.get_field_by_name("request_id").is_some()
}

impl Case {
    pub(super) fn method(&self) -> &'static str {
        self.line.split(' ').next().unwrap_or_default()
    }

    /// `name` is new, and nothing listens at `closed_url`.
    pub(super) async fn attempt(&self, node: &AnyMethodClient, name: &str, closed_url: &str) -> Result<FirstAttempt> {
        self.attempt_at(node, node, name, closed_url).await
    }

    /// Works like [`Self::attempt`], but another node gets the preparations.
    pub(super) async fn attempt_at(
        &self,
        node: &AnyMethodClient,
        preparing: &AnyMethodClient,
        name: &str,
        closed_url: &str,
    ) -> Result<FirstAttempt> {
        let fill_in = |line: &str| {
            line.replace("<name>", name)
                .replace("<digest>", &hex::encode(Sha256::digest(name)))
                .replace("<closed-url>", closed_url)
        };
        let mut responses = Vec::new();
        for line in &self.preparations {
            let prepared = send(preparing, &fill_in(line), "", &responses).await?;
            responses.push(prepared.response.context(*line)?);
        }
        let first = send(node, &fill_in(self.line), name, &responses).await?;
        let must_fail = self.expected == Expected::SameRefusal;
        ensure!(
            first.response.is_err() == must_fail,
            "{}: {:?}",
            self.line,
            first.response
        );
        Ok(first)
    }
}

impl FirstAttempt {
    pub(super) async fn repeat(&self, node: &AnyMethodClient) -> Result<Value, Status> {
        let response = node.call(&self.method, self.messages.clone()).await?;
        Ok(serde_json::to_value(response).unwrap())
    }
}

async fn send(node: &AnyMethodClient, line: &str, request_id: &str, earlier: &[Value]) -> Result<FirstAttempt> {
    let (name, text) = line.split_once(' ').context("a line needs a method and a message")?;
    let method = method_named(name)?;
    let mut json: Value = serde_json::from_str(text).with_context(|| line.to_owned())?;
    resolve(&mut json, earlier)?;
    if has_request_id(&method.input()) {
        let pointer = if json.is_array() { "/0/header" } else { "" };
        json.pointer_mut(pointer).context("no header")?["requestId"] = request_id.into();
    }

    let mut messages = Vec::new();
    for message in json.as_array().cloned().unwrap_or_else(|| vec![json]) {
        messages.push(DynamicMessage::deserialize(method.input(), message).with_context(|| line.to_owned())?);
    }
    let response = node.call(&method, messages.clone()).await;
    Ok(FirstAttempt {
        response: response.map(|message| serde_json::to_value(message).unwrap()),
        method,
        messages,
    })
}

/// Replaces the references to earlier responses, and the texts that stand for bytes.
fn resolve(json: &mut Value, earlier: &[Value]) -> Result<()> {
    match json {
        Value::Array(items) => items.iter_mut().try_for_each(|item| resolve(item, earlier))?,
        Value::Object(fields) => fields.values_mut().try_for_each(|field| resolve(field, earlier))?,
        Value::String(text) => {
            if let Some(bytes) = text.strip_prefix("text:") {
                *json = STANDARD.encode(bytes).into();
            } else if let Some(reference) = text.strip_prefix('$') {
                let (line, pointer) = reference.split_at(1);
                let found = earlier[line.parse::<usize>()? - 1].pointer(pointer);
                *json = found.with_context(|| format!("{text} is not in {earlier:?}"))?.clone();
            }
        }
        _ => {}
    }
    Ok(())
}
