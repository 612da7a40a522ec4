//! Responses.

use portcullis_model::auth::{LoginTrace, Timestamp};

use super::*;

const JSON: &str = "HTTP/1.1 200 OK\r\nContent-Type: application/json";
const FORM: &str = "HTTP/1.1 200 OK\r\nContent-Type: application/x-www-form-urlencoded; charset=utf-8";
const BAD: &str = "fail BACKEND_BAD_RESPONSE";
const UNKNOWN: &str = "ignore UNKNOWN_USER";
const DENIED: &str = "deny NOT_AUTHORIZED";

/// Status line and headers, body, and the result of the login.
const RESPONSES: &[(&str, &str, &str)] = &[
    ("HTTP/1.1 204 No Content", "", "allow"),
    (JSON, r#"{"result":"allow"}"#, "allow"),
    (
        "HTTP/1.1 200 OK\r\nContent-Type: Application/JSON; charset=utf-8; name=Zürich",
        r#"{"result":"allow"}"#,
        "allow",
    ),
    (
        "HTTP/1.1 200 OK\r\nContent-Type: application/problem+json",
        r#"{"result":"deny"}"#,
        DENIED,
    ),
    (JSON, r#"{"result":"deny"}"#, DENIED),
    (JSON, r#"{"result":"ignore"}"#, UNKNOWN),
    (JSON, "{}", UNKNOWN),
    (JSON, r#"{"is_superuser":true}"#, UNKNOWN),
    (FORM, "result=allow&is_superuser=1", "allow"),
    (FORM, "result=deny", DENIED),
    (FORM, "", UNKNOWN),
    (FORM, "result=allow&result=deny", BAD),
    (JSON, r#"{"result":"ALLOW"}"#, BAD),
    (JSON, r#"{"result":"allowed"}"#, BAD),
    (JSON, r#"{"result":true}"#, BAD),
    (JSON, r#"{"result":null}"#, BAD),
    (JSON, r#"{"result":"deny","result":"allow"}"#, BAD),
    (JSON, r#"[{"result":"allow"}]"#, BAD),
    (JSON, r#""allow""#, BAD),
    (JSON, "", BAD),
    (JSON, "{", BAD),
    (JSON, r#"{"result":"allow"} x"#, BAD),
    ("HTTP/1.1 200 OK", r#"{"result":"allow"}"#, BAD),
    ("HTTP/1.1 200 OK\r\nContent-Type: text/plain", "allow", BAD),
    ("HTTP/1.1 200 OK\r\nContent-Type: text/html", "<p>allow</p>", BAD),
    (
        "HTTP/1.1 201 Created\r\nContent-Type: application/json",
        r#"{"result":"allow"}"#,
        BAD,
    ),
    ("HTTP/1.1 202 Accepted", "", BAD),
    ("HTTP/1.1 301 Moved\r\nLocation: /other", "", BAD),
    ("HTTP/1.1 400 Bad Request", "", BAD),
    ("HTTP/1.1 401 Unauthorized", "", UNKNOWN),
    (
        "HTTP/1.1 403 Forbidden\r\nContent-Type: application/json",
        r#"{"result":"allow"}"#,
        UNKNOWN,
    ),
    ("HTTP/1.1 404 Not Found", "", UNKNOWN),
    ("HTTP/1.1 429 Too Many Requests", "", BAD),
    ("HTTP/1.1 500 Internal Server Error", "", BAD),
    (
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json",
        r#"{"result":"allow"}"#,
        BAD,
    ),
    (JSON, r#"{"result":"allow","expire_at":1800000000}"#, "allow"),
    (
        JSON,
        r#"{"result":"allow","expire_at":1600000000}"#,
        "deny CREDENTIAL_EXPIRED",
    ),
    (JSON, r#"{"result":"allow","expire_at":1800000000000}"#, BAD),
    (JSON, r#"{"result":"allow","expire_at":1800000000.5}"#, BAD),
    (JSON, r#"{"result":"allow","expire_at":"soon"}"#, BAD),
    (
        JSON,
        r#"{"result":"allow","acl":[{"permission":"allow","action":"all","topic":"a"}]}"#,
        "allow",
    ),
    (
        JSON,
        r#"{"result":"allow","acl":[{"permission":"allow","action":"pub","topic":"a","qos":"0,1","retain":"true","id":7}]}"#,
        "allow",
    ),
    (JSON, r#"{"result":"allow","acl":[{"permission":"allow"}]}"#, BAD),
    (JSON, r#"{"result":"allow","client_attrs":[]}"#, BAD),
    (JSON, r#"{"result":"allow","clientid_override":7}"#, BAD),
    (JSON, r#"{"result":"deny","expire_at":"soon"}"#, DENIED),
];

#[tokio::test]
async fn responses_are_read_as_in_emqx() {
    let test = start(|_| Reply::status("204 No Content"), json!({})).await;
    for (head, body, expected) in RESPONSES {
        let reply = Reply::Raw((*head).to_owned(), body.as_bytes().to_vec());
        test.server.decide(move |request| {
            if request.text().contains("ann") {
                reply.clone()
            } else {
                Reply::status("204 No Content")
            }
        });
        assert_eq!(test.login("ann", "pw").await, *expected, "{head} {body}");
        assert_eq!(test.login("bob", "pw").await, "allow");
    }
}

#[tokio::test]
async fn a_response_can_set_attributes_and_permissions_of_a_client() {
    let response = json!({
        "result": "allow",
        "is_superuser": true,
        "client_attrs": {"tns": "acme"},
        "expire_at": 1_800_000_000,
        "clientid_override": "other",
        "acl": [{"permission": "deny", "action": "publish", "topic": "a/#"}],
    });
    let test = start(move |_| Reply::json(&response), json!({})).await;
    let traced = Credentials {
        trace: LoginTrace::recording(Arc::new(TestClock::at(0))),
        ..client("ann", "pw")
    };
    let Ok(Verdict::Allow(identity)) = test.authenticate(&traced).await else {
        panic!("not allowed");
    };
    assert!(identity.is_superuser);
    assert_eq!(identity.client_attrs["tns"], "acme");
    assert_eq!(identity.expire_at, Some(Timestamp(1_800_000_000_000)));
    assert_eq!((identity.client_id_override.as_str(), identity.acl.len()), ("other", 1));
    // The trace has names and no values.
    assert_eq!(
        traced.trace.finish_step(String::new()).0,
        "The server answered `allow`, with is_superuser, client_attrs, expire_at, clientid_override, acl."
    );
}

#[tokio::test]
async fn deep_long_and_compressed_responses_are_refused() {
    let test = start(|_| Reply::status("204 No Content"), json!({})).await;
    let deep = format!(r#"{{"result":"allow","x":{}{}}}"#, "[".repeat(20), "]".repeat(20));
    let long = format!(r#"{{"result":"allow","x":"{}"}}"#, "x".repeat(64 << 10));
    let zipped = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Encoding: gzip";
    for reply in [
        Reply::json(deep),
        Reply::json(long),
        Reply::Endless(JSON.to_owned()),
        Reply::Raw(zipped.to_owned(), vec![0x1f, 0x8b, 8, 0]),
    ] {
        test.server.decide(move |_| reply.clone());
        assert_eq!(test.login("ann", "pw").await, BAD);
    }
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let other = start(|_| Reply::json(json!({"result": "allow"})), json!({})).await;
    let target = other.server.url();
    let redirect = move |_: &Request| Reply::status(&format!("307 Temporary Redirect\r\nLocation: {target}/auth"));
    let test = start(redirect, json!({})).await;
    assert_eq!(test.login("ann", "pw").await, BAD);
    assert!(other.server.requests().is_empty());
}
