//! Errors fit the trailers that stock gRPC clients accept, also if they repeat long texts of the request.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, node_binary};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use super::any_method::{AnyMethodClient, name_of, public_methods};

/// gRPC's `PROTOCOL-HTTP2.md` suggests this limit.
const STOCK_LIMIT: usize = 8 << 10;
const LIST_LENGTH: usize = 12;

/// A message with this text in each field, down to the third level.
fn filled(descriptor: MessageDescriptor, text: &str, level: u32) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|field| !field.is_map()) {
        let value = match field.kind() {
            Kind::String => Value::String(text.to_owned()),
            Kind::Message(inner) if level < 3 => Value::Message(filled(inner, text, level + 1)),
            _ => continue,
        };
        if field.is_list() {
            let length = if level == 1 { LIST_LENGTH } else { 2 };
            message.set_field(&field, Value::List(vec![value; length]));
        } else {
            message.set_field(&field, value);
        }
    }
    message
}

/// One request has the text in all fields. Each further one has it in a single field, so that it passes the checks of the others.
fn requests(descriptor: &MessageDescriptor, text: &str) -> Vec<DynamicMessage> {
    let whole = filled(descriptor.clone(), text, 1);
    let mut requests = Vec::new();
    for (field, value) in whole.fields() {
        let mut single = DynamicMessage::new(descriptor.clone());
        single.set_field(&field, value.clone());
        requests.push(single);
    }
    requests.push(whole);
    requests
}

/// The size as HTTP/2 counts it.
fn trailer_bytes(error: &Status) -> Result<usize> {
    let mut trailers = HeaderMap::new();
    error.add_header(&mut trailers)?;
    Ok(trailers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len() + 32)
        .sum())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_long_text_of_a_request_makes_an_error_too_large() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = AnyMethodClient::connect(&cluster, 1, cluster.api_key()).await?;
    let mut too_large = Vec::new();
    let mut largest = 0;
    for method in public_methods() {
        // An empty request of these would succeed, and change the cluster or wait.
        let has_text = filled(method.input(), "a", 1).fields().next().is_some();
        if !has_text || method.name().starts_with("Watch") {
            continue;
        }
        for text in ["é ".repeat(300), "é ".repeat(3000)] {
            for request in requests(&method.input(), &text) {
                let Err(error) = client.call(&method, vec![request]).await else {
                    continue;
                };
                let bytes = trailer_bytes(&error)?;
                largest = largest.max(bytes);
                if bytes > STOCK_LIMIT {
                    too_large.push(name_of(&method));
                }
            }
        }
    }
    too_large.dedup();
    ensure!(too_large.is_empty(), "up to {largest} bytes from {too_large:?}");
    ensure!(largest > STOCK_LIMIT / 2, "no error has repeated a long text");
    cluster.passed()
}
