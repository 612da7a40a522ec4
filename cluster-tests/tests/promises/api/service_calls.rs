//! What a service that calls gRPC gets from a node, and what operators see of its calls.

use anyhow::{Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{
    BUILT_IN, authenticate, create_authenticator, create_operator, create_scram_with_user, create_user, credentials,
    ensure_account, get_user, is_allowed, login, message, reason_of,
};
use cluster_tests::ports::PortBlock;
use cluster_tests::scram::Exchange;
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::json;
use tonic::Code;

use crate::command_line::shell::Shell;
use crate::sites::wait_for_output;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_backend_is_marked_as_undecided_or_is_an_error_on_request() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let mut ports = PortBlock::reserve()?;
    let settings = json!({"method": "post", "url": format!("http://{}/", ports.take()?),
        "body": {"username": "${username}"}});
    for mechanism in ["password_based", "rules"] {
        create_authenticator(
            &client,
            json!({"mechanism": mechanism, "backend": "http", "settings": settings}),
        )
        .await?;
    }
    create_user(&client, "ada", "pw").await?;
    let strict = |name| v1::AuthenticateRequest {
        fail_if_undecided: true,
        ..credentials(name, "other")
    };

    let wrong = authenticate(&client, strict("ada")).await?;
    assert_eq!((wrong.decision(), wrong.undecided), (v1::Decision::Deny, false));
    let failed = authenticate(&client, credentials("bob", "pw")).await?;
    assert_eq!((failed.decision(), failed.undecided), (v1::Decision::Deny, true));
    let error = authenticate(&client, strict("bob")).await.unwrap_err();
    assert_eq!(
        (error.code(), &*reason_of(&error)),
        (Code::Unavailable, "BACKEND_UNAVAILABLE")
    );
    let stream = client
        .login()
        .authenticate_stream(tokio_stream::once(strict("bob")))
        .await?;
    let error = stream.into_inner().message().await?.unwrap().error.unwrap();
    assert_eq!(Code::from(error.code), Code::Unavailable);

    let mut topic: v1::AuthorizeRequest =
        message(json!({"username": "ada", "accesses": [{"action": "PUBLISH", "topic": "a"}]}))?;
    assert!(client.login().authorize(topic.clone()).await?.get_ref().undecided);
    topic.fail_if_undecided = true;
    assert_eq!(
        client.login().authorize(topic).await.unwrap_err().code(),
        Code::Unavailable
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ban_applies_to_a_peer_as_grpc_and_java_print_it() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "pw").await?;
    Shell::new(&cluster, 1)?.text("ban add --address 192.0.2.0/24").await?;
    for peer in ["ipv4:192.0.2.7:5000", "/192.0.2.7:5000"] {
        let mut login = credentials("ada", "pw");
        login.peer_host = peer.into();
        assert_eq!(
            authenticate(&client, login).await?.reason(),
            v1::Reason::Banned,
            "{peer}"
        );
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_login_is_listed_by_its_name_and_can_be_explained() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_scram_with_user(&client, "meter-7", "pw").await?;
    Exchange::begin(&client, "SCRAM-SHA-256", "meter-7", "wrong")
        .await?
        .finish(&client)
        .await?;
    let shell = Shell::new(&cluster, 1)?;
    wait_for_output(&shell, "denials", "meter-7").await?;
    let explained = shell
        .json("login --username meter-7 --scram sha256 --explain --password-stdin <<< pw")
        .await?;
    assert_eq!(explained["steps"][1]["verdict"], "ALLOWED", "{explained}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_password_that_the_form_suggests_gets_the_fast_hash() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    ensure_account(&client, "edgar", v1::Role::Editor, PASSWORD).await?;
    let web = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
    let web = web.sign_in("edgar", PASSWORD).await?;
    let list = format!("/authenticators/{BUILT_IN}/users");
    let shown = &*web.get(&list).await?.hidden_field("suggested")?;
    for (name, password, suggested, hash) in [
        ("kept", shown, shown, "generated"),
        ("typed", "my-own", shown, "sha256"),
        ("forged", "my-own", "my-own", "sha256"),
    ] {
        let form = [("user_id", name), ("password", password), ("suggested", suggested)];
        web.post(&format!("{list}/new"), &form).await?;
        assert_eq!(get_user(&client, name).await?.hash, hash, "{name}");
        assert!(is_allowed(&client, name, password).await?);
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_call_is_counted_by_its_status_and_a_refused_key_is_reported() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let key = create_operator(&client, "shop", v1::Role::Client).await?.api_key;
    let service = cluster.client_with_key(1, Some(key.clone())).await?;
    login(&service, "ada", "pw").await?;
    login(&service, &"a".repeat(20_000), "pw").await.unwrap_err();
    let oversized = login(&service, &"a".repeat(2 << 20), "pw").await.unwrap_err();
    let ended = service.login().authenticate_stream(tokio_stream::empty()).await?;
    assert!(ended.into_inner().message().await?.is_none());
    drop(
        service
            .login()
            .watch_revocations(v1::WatchRevocationsRequest::default())
            .await?,
    );
    shell.text("operator delete shop").await?;
    for _ in 0..3 {
        login(&service, "ada", "pw").await.unwrap_err();
    }

    let url = format!("http://{}", cluster.node(1)?.http);
    let labels = r#"grpc_type="unary",grpc_service="portcullis.v1.Login",grpc_method="Authenticate""#;
    wait_for("the counts", async || {
        let metrics = reqwest::get(format!("{url}/metrics")).await?.text().await?;
        for sample in [
            &*format!("grpc_server_started_total{{{labels}}} 6"),
            &format!("grpc_server_handling_seconds_count{{{labels}}} 6"),
            &format!(r#"grpc_server_handled_total{{{labels},grpc_code="OK"}} 1"#),
            r#""Authenticate",grpc_code="InvalidArgument"} 1"#,
            r#""Authenticate",grpc_code="OutOfRange"} 1"#,
            r#""Authenticate",grpc_code="Unauthenticated"} 3"#,
            r#""AuthenticateStream",grpc_code="OK"} 1"#,
            r#""WatchRevocations",grpc_code="Canceled"} 1"#,
            "portcullis_refused_keys_total 3",
        ] {
            ensure!(
                metrics.lines().any(|line| line.ends_with(sample)),
                "{sample} is missing"
            );
        }
        Ok(Some(()))
    })
    .await?;
    assert_eq!(
        (oversized.code(), &*reason_of(&oversized)),
        (Code::OutOfRange, "TOO_LARGE")
    );

    let warning = "3 calls from 127.0.0.1 were refused, because the key is deleted";
    assert_eq!(wait_for_output(&shell, "status", warning).await?, Some(0));
    ensure_account(&client, "vera", v1::Role::Viewer, PASSWORD).await?;
    let web = WebClient::new(url)?.sign_in("vera", PASSWORD).await?;
    assert!(
        web.get("/")
            .await?
            .body
            .contains("An API key from 127.0.0.1 was refused")
    );
    assert!(web.get("/cluster").await?.body.contains(warning));
    cluster.wait_for_log(1, "request refused").await?;
    assert!(!cluster.node(1)?.log().contains(&key));
    cluster.passed()
}
