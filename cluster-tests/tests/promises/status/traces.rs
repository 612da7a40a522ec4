//! OpenTelemetry traces of logins.

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::calls::{BUILT_IN, authenticate, create_built_in, create_user, credentials, login, message};
use cluster_tests::collector::{Collector, attribute};
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;
use tokio::net::TcpListener;
use toml::{Table, Value};
use tonic::Request;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CALLERS_SPAN: &str = "b7ad6b7169203331";

/// Starts a node that exports sampled traces of its clients at once.
async fn traced(endpoint: String, more: &[(&str, Value)]) -> Result<Cluster> {
    let mut traces = Table::new();
    traces.insert("otlp_endpoint".into(), endpoint.into());
    traces.insert("sample_ratio".into(), 0.0.into());
    traces.insert("interval_ms".into(), 50.into());
    traces.extend(more.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
    Options::new(node_binary!(), 1)
        .set("telemetry", "traces", traces)
        .start()
        .await
}

/// A sampled `traceparent` header.
fn traceparent() -> String {
    format!("00-{TRACE}-{CALLERS_SPAN}-01")
}

/// Logs in with a `traceparent`.
async fn traced_login(client: &Client, name: &str, password: &str) -> Result<v1::AuthenticateResponse> {
    let mut request = Request::new(credentials(name, password));
    request.metadata_mut().insert("traceparent", traceparent().parse()?);
    Ok(authenticate(client, request).await?)
}

/// Waits for `count` spans: the login first, then its children in order.
async fn spans(collector: &Collector, count: usize) -> Result<Vec<Span>> {
    wait_for(&format!("{count} spans"), async || {
        let mut spans = collector.spans();
        ensure!(spans.len() == count, "{} spans", spans.len());
        spans.sort_by_key(|span| {
            (
                hex::encode(&span.parent_span_id) != CALLERS_SPAN,
                span.start_time_unix_nano,
            )
        });
        Ok(Some(spans))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_adds_spans_without_names_to_the_callers_trace() -> Result<()> {
    let collector = Collector::start(None).await?;
    let cluster = traced(format!("http://{}", collector.address()), &[]).await?;
    let client = cluster.client(1).await?;
    create_built_in(&client, json!({"id": "second"})).await?;
    create_built_in(&client, json!({"id": "third"})).await?;
    let (name, password) = ("a-name-to-hide", "a-password-to-hide");
    let request = v1::CreateUserRequest {
        user: Some(v1::User {
            user_id: name.into(),
            authenticator: "second".into(),
            ..v1::User::default()
        }),
        password: Some(v1::NewPassword {
            password: Some(password.into()),
            ..v1::NewPassword::default()
        }),
        ..v1::CreateUserRequest::default()
    };
    client.users().create(request).await?;
    // A login without a sampled trace.
    login(&client, name, password).await?;
    let response = traced_login(&client, name, password).await?;
    assert_eq!(response.decision(), v1::Decision::Allow);

    let spans = spans(&collector, 3).await?;
    for span in &spans {
        assert_eq!(hex::encode(&span.trace_id), TRACE);
    }
    let login_span = &spans[0];
    assert_eq!(login_span.name, "portcullis.v1.Login/Authenticate");
    for (key, value) in [
        ("rpc.system", "grpc"),
        ("rpc.service", "portcullis.v1.Login"),
        ("rpc.method", "Authenticate"),
        ("portcullis.decision", "ALLOW"),
        ("portcullis.authenticator", "second"),
    ] {
        assert_eq!(attribute(login_span, key), value, "{key}");
    }
    for (child, id, verdict) in [(&spans[1], BUILT_IN, "NOT_FOUND"), (&spans[2], "second", "ALLOWED")] {
        assert_eq!(child.parent_span_id, login_span.span_id);
        assert_eq!(attribute(child, "portcullis.authenticator"), id);
        assert_eq!(attribute(child, "portcullis.verdict"), verdict);
        ensure!(
            login_span.start_time_unix_nano <= child.start_time_unix_nano,
            "{child:?}"
        );
        ensure!(child.end_time_unix_nano <= login_span.end_time_unix_nano, "{child:?}");
    }
    let exported = String::from_utf8_lossy(&collector.bytes()).into_owned();
    ensure!(exported.contains("rpc.service"), "the collector received no spans");
    for secret in [name, password, cluster.api_key()] {
        ensure!(!exported.contains(secret), "the collector received `{secret}`");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_of_a_stream_belong_to_the_trace_of_the_stream() -> Result<()> {
    let collector = Collector::start(None).await?;
    let cluster = traced(format!("http://{}", collector.address()), &[]).await?;
    let logins = ["ann", "bob", "cid"].map(|name| credentials(name, "x"));
    let mut request = Request::new(tokio_stream::iter(logins));
    request.metadata_mut().insert("traceparent", traceparent().parse()?);
    let client = cluster.client(1).await?;
    let mut responses = client.login().authenticate_stream(request).await?.into_inner();
    while responses.message().await?.is_some() {}
    let spans = spans(&collector, 6).await?;
    let (logins, children) = spans.split_at(3);
    for login in logins {
        assert_eq!(attribute(login, "rpc.method"), "AuthenticateStream");
        let own = children.iter().filter(|child| child.parent_span_id == login.span_id);
        assert_eq!(own.count(), 1, "{spans:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_backend_failures_mark_a_span_as_error() -> Result<()> {
    let collector = Collector::start(None).await?;
    let cluster = traced(format!("http://{}", collector.address()), &[]).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    traced_login(&client, "ada", "wrong").await?;
    let denied = spans(&collector, 2).await?;
    for span in &denied {
        assert_eq!(span.status.clone().unwrap_or_default().code(), StatusCode::Unset);
    }
    assert_eq!(attribute(&denied[0], "portcullis.decision"), "DENY");
    assert_eq!(attribute(&denied[0], "portcullis.reason"), "BAD_USERNAME_OR_PASSWORD");

    let unused = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    let request: v1::CreateAuthenticatorRequest = message(json!({ "authenticator": {
        "chain": "broken",
        "mechanism": "password_based",
        "backend": "http",
        "settings": { "method": "post", "url": format!("http://{unused}/"), "body": { "username": "${username}" } },
    }}))?;
    client.authenticators().create(request).await?;
    let mut request = Request::new(v1::AuthenticateRequest {
        listener: "broken".into(),
        ..credentials("ada", "lovelace")
    });
    let another = traceparent().replace(TRACE, &TRACE.replace('0', "1"));
    request.metadata_mut().insert("traceparent", another.parse()?);
    let response = authenticate(&client, request).await?;
    assert_eq!(response.decision(), v1::Decision::Deny);
    let failed = wait_for("the failure", async || {
        let mut spans = collector.spans();
        spans.retain(|span| hex::encode(&span.trace_id) != TRACE);
        Ok((spans.len() == 2).then_some(spans))
    })
    .await?;
    for span in &failed {
        assert_eq!(
            span.status.clone().unwrap_or_default().code(),
            StatusCode::Error,
            "{span:?}"
        );
        ensure!(attribute(span, "portcullis.reason").starts_with("BACKEND_"), "{span:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tls_collector_receives_the_last_spans_at_shutdown() -> Result<()> {
    let authority = Authority::new("traces")?;
    let collector = Collector::start(Some(&authority.local_server()?)).await?;
    let folder = tempfile::tempdir()?;
    let (ca, headers) = (folder.path().join("ca.pem"), folder.path().join("headers"));
    std::fs::write(&ca, &authority.certificate)?;
    std::fs::write(&headers, "# for the collector\nx-api-key: a-key-to-hide\n")?;
    let text = |path: &std::path::Path| Value::from(path.display().to_string());
    let mut cluster = traced(
        format!("https://localhost:{}", collector.address().port()),
        &[
            ("ca", text(&ca)),
            ("headers_file", text(&headers)),
            ("interval_ms", 3_600_000.into()),
        ],
    )
    .await?;
    traced_login(&cluster.client(1).await?, "ada", "lovelace").await?;
    ensure!(collector.spans().is_empty(), "spans were exported before the shutdown");
    cluster.node(1)?.terminate()?;
    let status = cluster.node_mut(1)?.exited(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    assert_eq!(collector.spans().len(), 2);
    assert_eq!(collector.headers("x-api-key"), ["a-key-to-hide"]);
    ensure!(
        !cluster.node(1)?.log().contains("a-key-to-hide"),
        "the log contains the API key of the collector"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_collector_delays_neither_logins_nor_shutdown() -> Result<()> {
    // Accepts connections and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", silent.local_addr()?);
    let mut cluster = traced(endpoint, &[("queue", 4.into()), ("timeout_ms", 3_600_000.into())]).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    for _ in 0..20 {
        let response = traced_login(&client, "ada", "lovelace").await?;
        assert_eq!(response.decision(), v1::Decision::Allow);
    }
    cluster.node(1)?.terminate()?;
    let status = cluster.node_mut(1)?.exited(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    ensure!(
        cluster.node(1)?.log().contains("dropped a Span due to queue full"),
        "the log does not mention dropped spans"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_collector_is_logged_once() -> Result<()> {
    let unused = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    let cluster = traced(format!("http://{unused}"), &[("timeout_ms", 200.into())]).await?;
    let client = cluster.client(1).await?;
    let lines = || -> Result<usize> {
        let log = cluster.node(1)?.log();
        Ok(log.matches("cannot export traces").count())
    };
    wait_for("the failure to be logged", async || {
        traced_login(&client, "ada", "lovelace").await?;
        Ok((lines()? > 0).then_some(()))
    })
    .await?;
    for _ in 0..10 {
        traced_login(&client, "ada", "lovelace").await?;
    }
    assert_eq!(lines()?, 1);
    cluster.passed()
}
