//! Requests as programs send them, without the programs. EMQX, VerneMQ, go-auth and Mosquitto 2.1 have no other test.

use anyhow::Result;
use cluster_tests::calls::{BUILT_IN, create_built_in, create_user_of};
use cluster_tests::token_fixtures::hs256_token;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use super::setup::{ADA, AdapterTest, LOGINS, SUPERUSER, values};

const UNDECIDED: &str = "503 could not decide: BACKEND_UNAVAILABLE";

/// Status and body of the response.
pub(super) async fn send(request: RequestBuilder) -> Result<String> {
    let response = request.send().await?;
    Ok(format!("{} {}", response.status().as_u16(), response.text().await?)
        .trim()
        .to_owned())
}

fn ok(body: &Value) -> String {
    format!("200 {body}")
}

/// Each login has another ticket.
fn without_ticket(response: &str) -> String {
    let ticket = response.split('"').find(|text| text.starts_with("t1/"));
    ticket.map_or_else(|| response.to_owned(), |ticket| response.replace(ticket, "TICKET"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_adapter_allows_denies_and_fails_in_the_form_of_its_program() -> Result<()> {
    let (test, http) = (AdapterTest::start().await?, Client::new());
    emqx(&test, &http).await?;
    vernemq(&test, &http).await?;
    go_auth(&test, &http).await?;
    mosquitto(&test, &http).await?;
    traefik(&test, &http).await?;
    rabbitmq(&test, &http).await?;
    malformed_requests_are_denied_and_the_log_names_the_field(&test, &http).await?;
    a_listener_without_a_chain_uses_that_of_its_adapter(&test, &http).await?;
    a_lock_has_the_form_of_each_program(&test, &http).await?;
    test.passed()
}

/// With its cache, go-auth admits a known password under any client ID, and asks only about the topics.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_auth_gets_no_topic_for_a_client_id_that_its_user_may_not_have() -> Result<()> {
    let test = AdapterTest::start().await?;
    assert!(test.lines("mosquitto-go-auth", 0).contains("auth_opt_cache false"));
    let client = test.cluster.client(1).await?;
    create_built_in(
        &client,
        json!({"chain": "go-auth", "settings": {"client_id_is_username": true}}),
    )
    .await?;
    for name in ["ada", "root"] {
        create_user_of(&client, "go-auth", BUILT_IN, name, "pw").await?;
    }
    let script = "user update root --chain go-auth --client-id console\n\
                  rules set --chain go-auth 'allow subscribe inbox/${clientid}'";
    crate::command_line::shell::Shell::new(&test.cluster, 1)?
        .script(script)
        .await?;
    for (name, client_id, status) in [("ada", "ada", 200), ("ada", "bob", 403), ("root", "root", 403)] {
        let question =
            json!({"username": name, "clientid": client_id, "topic": format!("inbox/{client_id}"), "acc": 4});
        let request = Client::new().post(test.url("/go-auth/acl")).bearer_auth(&test.key);
        assert_eq!(request.json(&question).send().await?.status(), status, "{question}");
    }
    test.passed()
}

async fn a_lock_has_the_form_of_each_program(test: &AdapterTest, http: &Client) -> Result<()> {
    cluster_tests::guesses::set_limits(&test.cluster.client(1).await?, [1, 1, 30]).await?;
    let deny = ok(&json!({"result": "deny"}));
    for (path, password, expected) in [
        ("/mosquitto/login", "first", deny.as_str()),
        (
            "/mosquitto/login",
            "second",
            &ok(&json!({"result": "deny", "reason": "LOCKED"})),
        ),
        ("/emqx/authenticate", "second", &deny),
        ("/rabbitmq/user", "second", "200 deny"),
        ("/go-auth/user/text", "second", "403 LOCKED: retry in 86"),
        ("/freeradius/authenticate", "second", "403"),
    ] {
        let login = json!({"username": "eve", "password": password, "User-Name": "eve", "User-Password": password});
        let response = send(http.post(test.url(path)).bearer_auth(&test.key).body(login.to_string())).await?;
        assert!(response.starts_with(expected), "{path}: {response}");
    }
    Ok(())
}

async fn a_listener_without_a_chain_uses_that_of_its_adapter(test: &AdapterTest, http: &Client) -> Result<()> {
    let client = test.cluster.client(1).await?;
    for chain in ["emqx", "ssl:default"] {
        create_built_in(&client, json!({"chain": chain})).await?;
        create_user_of(&client, chain, BUILT_IN, "ada", chain).await?;
    }
    for (listener, password, result) in [
        ("tcp:default", ADA.1, "deny"),
        ("tcp:default", "emqx", "allow"),
        ("ssl:default", "emqx", "deny"),
        ("ssl:default", "ssl:default", "allow"),
    ] {
        let login = json!({"listener": listener, "username": "ada", "password": password});
        let request = http.post(test.url("/emqx/authenticate")).bearer_auth(&test.key);
        let response = send(request.body(login.to_string())).await?;
        assert!(response.contains(result), "{login}: {response}");
    }
    Ok(())
}

async fn emqx(test: &AdapterTest, http: &Client) -> Result<()> {
    let lines = test.lines("EMQX", 0);
    let hooks = test.lines("ExHook", 0);
    // The defaults of EMQX allow everything, and drop refused messages in silence.
    for setting in ["no_match = deny", "deny_action = disconnect"] {
        assert!(lines.contains(setting) && hooks.contains(setting), "{setting}");
    }
    assert!(hooks.contains("sources = []") && hooks.contains("backend = built_in_database"));
    // Fills in the documented body, as EMQX does: every value becomes text.
    let ask = async |number: usize, client: Value| {
        let template = lines
            .split("body { ")
            .nth(number + 1)
            .unwrap()
            .split(" }")
            .next()
            .unwrap();
        let fields = template
            .split([',', '\n'])
            .map(|field| field.trim().split_once(" = ").unwrap());
        let body = fields.map(|(name, value)| {
            (
                name,
                client[value.trim_matches(['"', '$', '{', '}'])].as_str().unwrap_or(""),
            )
        });
        let request = http
            .post(values(&lines, "url =")[number])
            .bearer_auth(values(&lines, "Bearer")[number]);
        let response = send(request.body(body.collect::<Value>().to_string())).await?;
        anyhow::Ok(without_ticket(&response))
    };
    let (allow, deny) = (
        ok(&json!({"result": "allow", "is_superuser": false, "client_attrs": {"portcullis": "TICKET"}})),
        ok(&json!({"result": "deny"})),
    );
    for ((name, password), expected) in LOGINS.into_iter().zip([&allow, &deny, &deny, UNDECIDED]) {
        assert_eq!(ask(0, json!({"username": name, "password": password})).await?, expected);
    }
    let rule =
        json!({"permission": "allow", "action": "publish", "topic": "t/${clientid}", "qos": [1], "retain": false});
    let token = hs256_token(&json!({"exp": 4_000_000_000_u64, "acl": [rule], "client_attrs": {"site": "a"}}));
    let expected = json!({
        "result": "allow", "is_superuser": false, "client_attrs": {"portcullis": "TICKET", "site": "a"},
        "expire_at": 4_000_000_000_u64,
    });
    assert_eq!(
        ask(0, json!({"clientid": "c1", "password": token})).await?,
        ok(&expected)
    );
    // EMQX gets no rights to apply by itself, and asks about them.
    let token = hs256_token(&json!({"acl": {"sub": ["status/+", "own/%u"]}}));
    for (name, password) in [SUPERUSER, ("joe", &token)] {
        assert_eq!(ask(0, json!({"username": name, "password": password})).await?, allow);
    }
    for (name, topic, result) in [
        ("root", "#", "allow"),
        ("joe", "status/+", "allow"),
        ("joe", "own/joe", "allow"),
        ("joe", "status/#", "deny"),
    ] {
        let request = json!({"username": name, "action": "subscribe", "topic": topic, "qos": "0"});
        assert_eq!(ask(1, request).await?, ok(&json!({"result": result})), "{topic}");
    }
    for (action, qos, retain, result) in [
        ("publish", "1", "false", "allow"),
        ("publish", "2", "false", "deny"),
        ("publish", "1", "true", "deny"),
        ("subscribe", "1", "", "deny"),
    ] {
        let request = json!({"clientid": "c1", "action": action, "topic": "t/c1", "qos": qos, "retain": retain});
        assert_eq!(ask(1, request).await?, ok(&json!({"result": result})));
    }
    let by_get = http.get(test.url("/emqx/authorize?user=ada&access=1&topic=devices%2Fada%2F%23"));
    let response = by_get.bearer_auth(&test.key).send().await?;
    assert_eq!(response.headers()["content-type"], "application/json");
    assert_eq!(response.text().await?, r#"{"result":"allow"}"#);
    Ok(())
}

async fn vernemq(test: &AdapterTest, http: &Client) -> Result<()> {
    let lines = test.lines("VerneMQ", 0);
    let (allow, deny) = (
        ok(&json!({"result": "ok"})),
        ok(&json!({"result": {"error": "not_allowed"}})),
    );
    let hooks: Vec<_> = values(&lines, ".hook =")
        .into_iter()
        .zip(values(&lines, ".endpoint ="))
        .collect();
    assert_eq!(hooks.len(), 6);
    // Otherwise VerneMQ asks about no login.
    assert!(lines.contains("allow_anonymous = off"));
    for (hook, url) in hooks {
        let ask = async |mut body: Value| {
            (body["mountpoint"], body["client_id"]) = (json!(""), json!("c1"));
            send(http.post(url).header("vernemq-hook", hook).body(body.to_string())).await
        };
        if hook.contains("register") {
            for ((name, password), expected) in LOGINS.into_iter().zip([&allow, &deny, &deny, UNDECIDED]) {
                assert_eq!(
                    ask(json!({"username": name, "password": password, "peer_port": 8888})).await?,
                    expected
                );
            }
            assert_eq!(ask(json!({"username": null, "password": null})).await?, deny);
            let (name, password) = SUPERUSER;
            assert_eq!(ask(json!({"username": name, "password": password})).await?, allow);
        } else if hook.contains("publish") {
            for (topic, expected) in [("devices/ada", &allow), ("devices/bob", &deny)] {
                assert_eq!(
                    &ask(json!({"username": "ada", "topic": topic, "qos": 1, "retain": false})).await?,
                    expected
                );
            }
        } else {
            let topics = |qos: u8| json!([{"topic": "devices/ada/#", "qos": 1}, {"topic": "#", "qos": qos}]);
            let expected = if hook.ends_with("_m5") {
                json!({"result": {"error": "not_allowed"}})
            } else {
                json!({"result": "ok", "topics": topics(128)})
            };
            assert_eq!(
                ask(json!({"username": "ada", "topics": topics(0)})).await?,
                ok(&expected)
            );
            assert_eq!(ask(json!({"username": "root", "topics": topics(0)})).await?, allow);
        }
    }
    Ok(())
}

async fn go_auth(test: &AdapterTest, http: &Client) -> Result<()> {
    // With the method GET, the plugin sends a body too.
    let ask = async |path: &str, body: String| send(http.get(test.url(path)).bearer_auth(&test.key).body(body)).await;
    let (allow, deny) = (r#"200 {"ok":true,"error":""}"#, r#"403 {"ok":false,"error":"denied"}"#);
    for ((name, password), expected) in LOGINS.into_iter().zip([allow, deny, deny, UNDECIDED]) {
        assert_eq!(
            ask(
                "/go-auth/user",
                json!({"username": name, "password": password}).to_string()
            )
            .await?,
            expected
        );
    }
    let (name, password) = SUPERUSER;
    let login = format!("username={name}&password={password}&clientid=c1");
    for (path, body, expected) in [
        ("/go-auth/user", login.as_str(), allow),
        ("/go-auth/superuser", "username=root", allow),
        ("/go-auth/superuser/text", "username=ada", "403 denied"),
        ("/go-auth/acl/text", "username=ada&topic=devices/ada&acc=3", "200 ok"),
        (
            "/go-auth/acl",
            r#"{"username": "ada", "topic": "devices/bob", "acc": 1}"#,
            deny,
        ),
    ] {
        assert_eq!(ask(path, body.into()).await?, expected, "{body}");
    }
    Ok(())
}

/// The plugin sends the same requests from Mosquitto 2.0 and 2.1.
async fn mosquitto(test: &AdapterTest, http: &Client) -> Result<()> {
    let (allow, deny) = (ok(&json!({"result": "allow"})), ok(&json!({"result": "deny"})));
    let post = |path, body: Value| send(http.post(test.url(path)).bearer_auth(&test.key).body(body.to_string()));
    let revision = regex::Regex::new(r#""session":"\d+ t1/\S+ "#)?;
    let allowed_login = ok(&json!({"result": "allow", "auth_data": "", "username": null, "session": "N TICKET ada"}));
    for ((name, password), expected) in LOGINS.into_iter().zip([&allowed_login, &deny, &deny, UNDECIDED]) {
        let login = json!({"username": name, "client_id": "c1", "password": password, "timeout_ms": 5000});
        // The session begins with the revision of the login.
        let response = revision
            .replace(&post("/mosquitto/login", login).await?, r#""session":"N TICKET "#)
            .into_owned();
        assert_eq!(response, expected, "{name}");
    }
    for action in ["publish", "subscribe", "receive"] {
        for (topic, expected) in [("devices/ada/a", &allow), ("devices/bob/a", &deny)] {
            let access = json!({
                "username": "ada", "client_id": "c1", "action": action, "topic": topic, "qos": 1, "retain": false,
            });
            assert_eq!(
                &post("/mosquitto/authorize", access).await?,
                expected,
                "{action} {topic}"
            );
        }
    }
    Ok(())
}

async fn traefik(test: &AdapterTest, http: &Client) -> Result<()> {
    let lines = test.lines("Traefik", 0);
    let request = || {
        http.get(values(&lines, "address:")[0])
            .header("x-forwarded-for", "192.0.2.1, Zürich, 192.0.2.7".as_bytes())
    };
    for ((name, password), expected) in LOGINS.into_iter().zip(["200", "401", "401", UNDECIDED]) {
        assert_eq!(send(request().basic_auth(name, Some(password))).await?, expected);
    }
    assert_eq!(
        request().basic_auth(ADA.0, Some(ADA.1)).send().await?.headers()["remote-user"],
        "ada"
    );
    test.cluster
        .wait_for_log(1, "listener=\"forward-auth\" peer_host=\"192.0.2.7\"")
        .await
}

async fn rabbitmq(test: &AdapterTest, http: &Client) -> Result<()> {
    let token = hs256_token(&json!({"client_attrs": {"rabbitmq_tags": "management invented"}}));
    for (path, fields, expected) in [
        ("user", &*format!("password={token}"), "allow management"),
        ("vhost", "vhost=%2F", "allow"),
        ("vhost", "vhost=shop", "deny"),
        (
            "resource",
            "resource=queue&name=mqtt-subscription-c1qos1&permission=read",
            "allow",
        ),
        (
            "resource",
            "resource=queue&name=mqtt-subscription-c12qos1&permission=read",
            "deny",
        ),
        (
            "resource",
            "resource=exchange&name=amq.default&permission=write",
            "allow",
        ),
        (
            "resource",
            "resource=exchange&name=amq.topic&permission=configure",
            "deny",
        ),
        ("topic", "permission=read&routing_key=devices.ann.lee.%23.x", "allow"),
        ("topic", "permission=read&routing_key=devices.ann.*", "deny"),
    ] {
        let request = http
            .post(test.url(&format!("/rabbitmq/{path}")))
            .bearer_auth(&test.key)
            .header("te", "");
        assert_eq!(
            send(request.body(format!("username=ann.lee&client_id=c1&{fields}"))).await?,
            format!("200 {expected}"),
            "{fields}"
        );
    }
    // Names of AMQP need not be topics of MQTT. The results are for a superuser and for `ada`.
    for (path, fields, expected) in [
        ("topic", "permission=write&routing_key=", "deny"),
        ("topic", "permission=write&routing_key=sms.%2B4917", "deny"),
        ("topic", "permission=write&routing_key=devices.%2B.a", "deny"),
        ("topic", "permission=write&routing_key=devices.ada.%2B4917", "allow"),
        ("topic", "permission=read&routing_key=devices.ada.%23general", "allow"),
        ("resource", "resource=queue&name=c%2B%2B&permission=configure", "deny"),
        ("resource", "resource=queue&name=%23&permission=read", "deny"),
        (
            "resource",
            "resource=exchange&name=amq.default&permission=write",
            "deny",
        ),
        ("vhost", "vhost=a%2Bb", "deny"),
    ] {
        for (name, expected) in [("root", "allow"), ("ada", expected)] {
            let request = http.post(test.url(&format!("/rabbitmq/{path}"))).bearer_auth(&test.key);
            let response = send(request.body(format!("username={name}&{fields}"))).await?;
            assert_eq!(response, format!("200 {expected}"), "{name} {fields}");
        }
    }
    Ok(())
}

async fn malformed_requests_are_denied_and_the_log_names_the_field(test: &AdapterTest, http: &Client) -> Result<()> {
    let too_large = format!("username=root&password=pw&x={}", "x".repeat((1 << 20) - 27));
    for (path, body, expected, logged) in [
        ("/emqx/authenticate", "{", "deny", "is not a JSON object"),
        (
            "/emqx/authenticate",
            r#"{"username": "root", "password": ["pw"]}"#,
            "deny",
            "password",
        ),
        ("/emqx/authorize", "username=root&action=publish", "deny", "topic"),
        ("/mosquitto/login", "auth_data=!", "deny", "auth_data"),
        ("/rabbitmq/topic", "username=root&routing_key=a", "deny", "permission"),
        ("/go-auth/acl", "username=root&topic=a&acc=x", "403", "acc"),
        ("/vernemq", "{}", "not_allowed", "vernemq-hook"),
        (
            "/freeradius/authenticate",
            r#"{"User-Name": {"value": []}}"#,
            "401",
            "User-Name",
        ),
        ("/rabbitmq/user", &too_large, "deny", "1 MiB"),
    ] {
        let before = test.cluster.node(1)?.log().len();
        let response = send(http.post(test.url(path)).bearer_auth(&test.key).body(body.to_owned())).await?;
        assert!(response.contains(expected), "{path}: {response}");
        cluster_tests::wait_for(logged, async || {
            let log = test.cluster.node(1)?.log().split_off(before);
            Ok(log
                .lines()
                .any(|line| line.contains("request refused") && line.contains(logged))
                .then_some(()))
        })
        .await?;
    }
    Ok(())
}
