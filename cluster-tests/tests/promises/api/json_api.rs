//! The API as JSON over HTTP.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::calls::set_algorithm;
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::pb::v1::GetUserRequest;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tonic::codec::CompressionEncoding;

use crate::command_line::shell::Shell;

pub(crate) async fn send(request: RequestBuilder) -> Result<(u16, Value)> {
    let response = request.send().await?;
    let (status, text) = (response.status().as_u16(), response.text().await?);
    Ok((status, serde_json::from_str(&text).unwrap_or_else(|_| text.into())))
}

pub(crate) async fn start() -> Result<(Cluster, Shell, Client, String)> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    set_algorithm(&cluster.client(1).await?, json!({"name": "sha256"})).await?;
    let (shell, url) = (Shell::new(&cluster, 1)?, format!("http://{}", cluster.node(1)?.http));
    Ok((cluster, shell, cluster_tests::http::client()?, url))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_calls_pass_the_same_guard_and_browsers_cannot_make_them() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    let post = |method: &str, body: &str| http.post(format!("{url}/portcullis.v1.{method}")).body(body.to_owned());
    let admin = |method: &str, body: &str| post(method, body).bearer_auth(shell.key());
    let create = r#"{"user": {"user_id": "ada", "isSuperuser": true}, "password": {"password": "lovelace"}}"#;
    let (status, user) = send(admin("Users/Create", create)).await?;
    assert_eq!(
        (status, &user["userId"], user["revision"].is_string()),
        (200, &json!("ada"), true),
        "{user}"
    );
    for (password, decision) in [
        (r#""passwordText": "lovelace""#, "ALLOW"),
        (r#""password": "bG92ZWxhY2U=""#, "ALLOW"),
        (r#""passwordText": "x""#, "DENY"),
    ] {
        assert_eq!(
            send(admin(
                "Login/Authenticate",
                &format!(r#"{{"username": "ada", {password}}}"#)
            ))
            .await?
            .1["decision"],
            decision
        );
    }
    let update = r#"{"user": {"userId": "ada"}, "updateMask": "isSuperuser"}"#;
    assert_eq!(send(admin("Users/Update", update)).await?.1.get("isSuperuser"), None);

    let viewer = shell.with_new_key("viewer --role viewer").await?;
    let deep = format!(
        r#"{{"authenticator": {{"settings": {}1{}}}}}"#,
        r#"{"a":"#.repeat(60),
        "}".repeat(60)
    );
    let list = || admin("Users/List", "");
    for (request, status, code, why) in [
        (admin("Users/Create", create), 409, "already_exists", "ada"),
        (admin("Users/Get", r#"{"userId": "bob"}"#), 404, "not_found", "bob"),
        (
            admin("Users/Get", r#"{"usrId": "bob"}"#),
            400,
            "invalid_argument",
            "usrId",
        ),
        (admin("Users/Get", "{"), 400, "invalid_argument", "JSON"),
        (
            admin("Users/Create", r#"{"password": {"password": 424242}}"#),
            400,
            "invalid_argument",
            "password.password",
        ),
        (
            admin("Login/Authenticate", r#"{"password": "424242 is text!"}"#),
            400,
            "invalid_argument",
            "passwordText",
        ),
        (admin("Authenticators/Create", &deep), 400, "invalid_argument", "nested"),
        (
            admin("Users/Get", &format!(r#"{{"userId": "{}"}}"#, "x".repeat(2 << 20))),
            400,
            "out_of_range",
            "too large",
        ),
        (post("Users/List", "{"), 401, "unauthenticated", "API key"),
        (
            post("Users/List", "").header("cookie", format!("session={}", shell.key())),
            401,
            "unauthenticated",
            "API key",
        ),
        (
            post("Users/Create", create).bearer_auth(viewer.key()),
            403,
            "permission_denied",
            "viewer",
        ),
        (
            list().header("origin", "http://localhost"),
            403,
            "permission_denied",
            "browsers",
        ),
        (
            list().header("sec-fetch-site", "same-origin"),
            403,
            "permission_denied",
            "browsers",
        ),
        (admin("Users/Import", "{}"), 415, "unimplemented", "gRPC port"),
        (admin("Users/Lst", "{}"), 404, "unimplemented", "List, Get"),
        (admin("users/List", "{}"), 404, "unimplemented", "portcullis.v1.Users"),
        (
            http.request(reqwest::Method::OPTIONS, format!("{url}/portcullis.v1.Users/List")),
            405,
            "unimplemented",
            "POST",
        ),
    ] {
        let (found, error) = send(request).await?;
        assert_eq!((found, &error["code"]), (status, &json!(code)), "{error}");
        assert!(
            error["message"].to_string().contains(why) && !error.to_string().contains("424242"),
            "{error}"
        );
    }
    let (_, invalid) = send(admin("Users/Create", r#"{"user": {}, "password": {"password": "x"}}"#)).await?;
    assert_eq!(invalid["violations"][0]["field"], "user_id", "{invalid}");
    let events = crate::operators::audit::events(&cluster, json!({})).await?;
    assert!(
        events
            .iter()
            .any(|event| (&*event.action, &*event.interface, &*event.address) == ("created user", "json", "127.0.0.1")),
        "{events:?}"
    );

    let (_, document) = send(http.get(format!("{url}/openapi.json"))).await?;
    assert!(
        document["paths"]["/portcullis.v1.Configuration/Apply"].is_object()
            && document["paths"].get("/portcullis.v1.Users/Import").is_none()
    );
    assert_eq!(
        document["components"]["schemas"]["ListUsersRequest"]["properties"]["chain"]["description"],
        "empty: global"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_and_the_paths_of_emqx_can_be_turned_off() -> Result<()> {
    let cluster = Options::new(node_binary!(), 1)
        .set("api", "json", false)
        .start()
        .await?;
    let http = Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .build()?;
    for path in ["portcullis.v1.Users/List", "api/v5/banned"] {
        let (status, body) = send(
            http.post(format!("http://{}/{path}", cluster.node(1)?.http))
                .bearer_auth(cluster.api_key()),
        )
        .await?;
        assert!(status != 200 && !body.is_object(), "{status} {body}");
    }
    cluster.passed()
}

const GENERATED_CLIENT: &str = r#"
import sys
from portcullis_client import AuthenticatedClient
from portcullis_client.api.login import login_authenticate
from portcullis_client.api.users import users_create
from portcullis_client.models import AuthenticateRequest, CreateUserRequest, NewPassword, User

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2], httpx_args={"trust_env": False})
request = CreateUserRequest(user=User(user_id="ada"), password=NewPassword(password="lovelace"))
print(users_create.sync(client=client, body=request).user_id, users_create.sync(client=client, body=request).code)
print(login_authenticate.sync(client=client, body=AuthenticateRequest(username="ada", password_text="lovelace")).decision)
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openapi_gives_a_generated_client_and_schemathesis_finds_no_server_error() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    let (folder, programs) = (
        tempfile::tempdir()?,
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/tests-python/bin"),
    );
    let run = async |program: &str, arguments: &[&str]| {
        let mut command = tokio::process::Command::new(programs.join(program));
        let output = command
            .args(arguments)
            .current_dir(&folder)
            .env("NO_PROXY", "127.0.0.1")
            .output()
            .await?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "{program}: {text}");
        Ok(text)
    };
    let document = format!("{url}/openapi.json");
    std::fs::write(folder.path().join("config.yaml"), "post_hooks: []")?;
    run(
        "openapi-python-client",
        &[
            "generate",
            "--url",
            &document,
            "--meta",
            "none",
            "--config",
            "config.yaml",
            "--fail-on-warning",
        ],
    )
    .await?;
    assert_eq!(
        run("python", &["-c", GENERATED_CLIENT, &url, shell.key()]).await?,
        "ada already_exists\nALLOW\n"
    );

    // `AddNode` would connect to the addresses that the generator makes up.
    let options = "--checks not_a_server_error,response_schema_conformance,content_type_conformance --phases examples,coverage,fuzzing \
                   --max-examples 25 --seed 1 --request-timeout 60 --suppress-health-check all --exclude-operation-id Nodes_AddNode";
    let key = format!("Authorization: Bearer {}", shell.key());
    let report = run(
        "schemathesis",
        &[
            &["run", &document, "--header", &key][..],
            &options.split_whitespace().collect::<Vec<_>>(),
        ]
        .concat(),
    )
    .await?;
    println!("{report}");
    assert!(report.contains("passed"), "{report}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_can_compress_and_can_wait_for_a_challenge() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    let script = r#"set -eo pipefail
        gzip <<< '{"user": {"userId": "ada"}, "password": {"generate": true}}' |
            curl -fsS -H "Authorization: Bearer $KEY" -H 'Content-Encoding: gzip' --data-binary @- "$URL/portcullis.v1.Users/Create"
        curl -fsS --anyauth -u "any:$KEY" "$URL/api/v5/banned""#;
    let output = tokio::process::Command::new("bash")
        .args(["-c", script])
        .env("KEY", shell.key())
        .env("URL", url)
        .env("no_proxy", "*")
        .output()
        .await?;
    assert!(output.status.success(), "{output:?}");

    let mut users = cluster
        .client(1)
        .await?
        .users()
        .send_compressed(CompressionEncoding::Gzip);
    let request = GetUserRequest {
        user_id: "ada".to_owned(),
        ..Default::default()
    };
    assert_eq!(users.get(request).await?.get_ref().user_id, "ada");

    // A channel with gzip also compresses its own health checks.
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.node(1)?.api))?;
    let health = tonic_health::pb::health_client::HealthClient::new(endpoint.connect().await?);
    let request = tonic_health::pb::HealthCheckRequest {
        service: "portcullis.quorum".to_owned(),
    };
    health.send_compressed(CompressionEncoding::Gzip).check(request).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denial_has_a_hint_if_the_password_was_text_in_place_of_base64() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    shell.text("user create meter --password-stdin <<< secret-001").await?;
    for (method, field, password, has_hint) in [
        ("Authenticate", "password", "secret-001", true),
        ("Explain", "password", "secret-001", true),
        // These are `wrong` and `secret-001` in base64.
        ("Authenticate", "password", "d3Jvbmc=", false),
        ("Authenticate", "password", "c2VjcmV0LTAwMQ==", false),
        ("Authenticate", "passwordText", "secret-002", false),
    ] {
        let request = http.post(format!("{url}/portcullis.v1.Login/{method}"));
        let request = request.json(&json!({"username": "meter", field: password}));
        let (status, response) = send(request.bearer_auth(shell.key())).await?;
        let login = if method == "Explain" {
            &response["decision"]
        } else {
            &response
        };
        let hint = login["hint"].as_str().unwrap_or_default();
        assert_eq!(status, 200, "{response}");
        assert_eq!(hint.contains("`passwordText`"), has_hint, "{password}: {response}");
    }
    cluster.passed()
}
