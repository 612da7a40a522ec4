//! Namespaces separate users, rules, bans, denials and operators.

use anyhow::{Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{authenticate, credentials, set_algorithm};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::{DESCRIPTORS, v1};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use regex::Regex;
use serde_json::{Map, Value, json};

use crate::command_line::shell::Shell;

/// All that belongs to acme or to no namespace has it in its name.
const SECRET: &str = "hidden";
const DATABASE: &str = "password_based:built_in_database";

async fn start() -> Result<(Cluster, Shell)> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    set_algorithm(&cluster.client(1).await?, json!({"name": "sha256"})).await?;
    let shell = Shell::new(&cluster, 1)?;
    Ok((cluster, shell))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_names_in_two_namespaces_share_nothing() -> Result<()> {
    let (cluster, shell) = start().await?;
    shell
        .script(&format!(
            "
        authenticator update {DATABASE} --set namespace_separator=:
        rules set 'allow all ${{namespace}}/${{username}}'
        user create ada --superuser --password-stdin <<< global
        user create ada --namespace acme --group staff --password-stdin <<< acme
        user create ada --namespace beta --group staff --password-stdin <<< beta
        rules set --namespace acme --group staff 'allow all staff'"
        ))
        .await?;
    let broker = shell.with_new_key("broker --role client --namespace gamma").await?;
    for (caller, options, is_allowed) in [
        (&shell, "ada --namespace acme <<< acme", true),
        (&shell, "acme:ada <<< acme", true),
        (&shell, "ada --namespace empty <<< global", true),
        (&shell, "ada --namespace acme <<< global", false),
        (&shell, "ada --namespace acme <<< beta", false),
        (&shell, "acme:ada --namespace beta <<< acme", false),
        (&shell, "ada <<< acme", false),
        (&broker, "ada <<< global", false),
        (&broker, "acme:ada <<< acme", false),
    ] {
        assert_eq!(
            caller.login(&format!("--password-stdin --username {options}")).await? == "ALLOW",
            is_allowed,
            "{options}"
        );
    }
    broker
        .refused(
            "login --username ada --namespace acme --no-password",
            "limited to the namespace",
        )
        .await?;
    let request = v1::AuthenticateRequest {
        client_attrs: [("tns".into(), "beta".into())].into(),
        ..credentials("ada", "beta")
    };
    assert_eq!(
        authenticate(&cluster.client(1).await?, request).await?.namespace,
        "beta"
    );
    for (options, expected) in [
        ("acme:ada publish acme/ada", "ALLOW CHAIN_RULE"),
        ("acme:ada publish beta/ada", "DENY NO_MATCH"),
        ("acme:ada publish staff", "ALLOW GROUP_RULE staff"),
        ("ada --namespace beta publish staff", "DENY NO_MATCH"),
    ] {
        assert_eq!(
            shell.permission(&format!("--username {options}")).await?,
            expected,
            "{options}"
        );
    }

    for guess in 0..6 {
        shell
            .login(&format!("--username ada --namespace beta --password-stdin <<< {guess}"))
            .await?;
    }
    assert_eq!(
        shell
            .login("--username ada --namespace beta --client-id new --password-stdin <<< beta")
            .await?,
        "LOCKED"
    );
    assert_eq!(
        shell
            .login("--username ada --namespace acme --client-id new --password-stdin <<< acme")
            .await?,
        "ALLOW"
    );
    shell.text("ban add --username ada --namespace acme").await?;
    assert_eq!(
        [
            shell.login("--username acme:ada --password-stdin <<< acme").await?,
            shell.login("--username ada --password-stdin <<< global").await?
        ],
        ["BANNED", "ALLOW"]
    );

    let editor = shell.with_new_key("editor --role editor --namespace acme").await?;
    let advice = String::from_utf8(editor.run("doctor --output json").await?.stdout)?;
    assert!(advice.contains("use a key without such a limit"), "{advice}");
    for (options, why) in [
        ("--superuser", "must be false"),
        ("--rule 'allow all #'", "begin with `acme/`"),
        ("--attribute tns=beta", "cannot be set"),
    ] {
        editor
            .refused(&format!("user create bob --generate {options}"), why)
            .await?;
    }
    shell
        .refused("user create bob --generate --namespace global", "is reserved")
        .await?;
    shell
        .refused(
            "operator create boss --role admin --namespace acme",
            "must not be `admin`",
        )
        .await?;
    editor
        .text("user create bob --generate --rule 'allow all acme/#'")
        .await?;

    // The connected ada of acme must not become the superuser of that name.
    shell.text("namespace delete acme").await?;
    assert_eq!(
        shell
            .permission("--username ada --namespace acme publish staff")
            .await?,
        "DENY USER_STATUS"
    );
    editor.refused("user list", "not valid").await?;
    assert_eq!(
        shell.json("namespace list").await?,
        json!({"namespaces": [{"name": "beta", "users": "1"}, {"name": "gamma"}]})
    );
    cluster.passed()
}

/// A request that names the hidden objects in every field that can name one.
fn request_for(message: &MessageDescriptor, [namespace, authenticator]: [&str; 2], depth: u8) -> Value {
    let fields = message.fields().filter_map(|field| {
        let value = match (field.name(), field.kind()) {
            ("namespace", Kind::String) => json!(namespace),
            ("authenticator" | "id", Kind::String) => json!(authenticator),
            ("user_id" | "user_ids" | "username" | "name" | "value", Kind::String) => json!("hidden"),
            ("password" | "password_text", Kind::String) => json!("pw"),
            ("disabled", Kind::Bool) => json!(true),
            ("kind", _) if message.name() == "Ban" => json!("USERNAME"),
            ("accesses", _) => json!({"action": "PUBLISH", "topic": "a"}),
            ("user" | "password" | "bans" | "sets" | "clients", Kind::Message(inner)) if depth == 0 => {
                request_for(&inner, [namespace, authenticator], 1)
            }
            _ => return None,
        };
        Some((
            field.name().to_owned(),
            if field.is_list() { json!([value]) } else { value },
        ))
    });
    fields.collect::<Map<_, _>>().into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_of_another_namespace_gets_nothing_from_any_method_or_page() -> Result<()> {
    let (cluster, shell) = start().await?;
    for option in ["", "--namespace acme"] {
        shell
            .script(&format!(
                "
            user create hidden {option} --attribute a=hidden-value --password-stdin <<< pw
            rules set --group hidden {option} 'allow all hidden-value'
            ban add --username hidden-value {option}"
            ))
            .await?;
        shell
            .login(&format!("--username hidden-value {option} --no-password"))
            .await?;
    }
    let denials = wait_for("the denials", async || {
        Ok(shell.json("denials").await?["denials"]
            .as_array()
            .filter(|all| all.len() == 2)
            .cloned())
    })
    .await?;
    let variable = Regex::new(r"\{\w+\}")?;
    let state = async || {
        let mut state = shell.text("user export").await?;
        for list in [
            "ban list",
            "rules list",
            "rules list --namespace acme",
            "authenticator list",
            "rules get",
        ] {
            state += &shell.text(list).await?;
        }
        anyhow::Ok(
            state
                .lines()
                .filter(|line| !line.contains("beta"))
                .map(|line| line.split_whitespace().collect::<String>())
                .filter(|line| line.contains(SECRET))
                .collect::<Vec<_>>(),
        )
    };
    let (before, base) = (state().await?, format!("http://{}", cluster.node(1)?.http));
    let editor = shell.with_new_key("editor --role editor --namespace beta").await?;
    let reveals = |body: &str| body.contains("hidden-value") || body.contains("\"ALLOW\"");

    let (http, pool, mut answered) = (reqwest::Client::new(), DescriptorPool::decode(DESCRIPTORS)?, 0);
    let services: Vec<_> = pool
        .services()
        .filter(|service| service.package_name() == "portcullis.v1")
        .collect();
    let in_acme = format!("{DATABASE}/acme");
    // Its own namespace comes last, because the requests create objects with the same names there.
    for names in [["acme", DATABASE], ["", &in_acme], ["", DATABASE]] {
        for method in services
            .iter()
            .flat_map(|service| service.methods())
            .filter(|method| !method.is_client_streaming() && !method.is_server_streaming())
        {
            let path = format!("{}/{}", method.parent_service().full_name(), method.name());
            let request = http
                .post(format!("{base}/{path}"))
                .bearer_auth(editor.key())
                .header("content-type", "application/json");
            let response = request
                .body(request_for(&method.input(), names, 0).to_string())
                .send()
                .await?;
            let (status, body) = (response.status(), response.text().await?);
            ensure!(!reveals(&body) && !status.is_server_error(), "{path} {names:?}: {body}");
            ensure!(
                !status.is_success()
                    || ["Login", "Users", "Bans", "RuleSets", "Denials"].contains(&method.parent_service().name()),
                "{path}: {body}"
            );
            answered += usize::from(status.is_success());
        }
    }
    ensure!(answered > 10, "only {answered} requests were valid");
    for line in [
        "user export",
        "user import - --namespace acme <<< user_id,password\na,b",
        "audit list",
    ] {
        editor.refused(line, "PERMISSION_DENIED").await?;
    }

    shell
        .text(&format!(
            "operator account create bea --role editor --namespace beta --password-stdin <<< {PASSWORD}"
        ))
        .await?;
    let web = WebClient::new(&base)?.sign_in("bea", PASSWORD).await?;
    let routes = include_str!("../../../../src/dashboard/routes.rs");
    let (mut opened, denial) = (Vec::new(), denials[0]["id"].as_str().unwrap_or_default());
    for route in Regex::new(r#"\.route\(\s*"([^"]+)""#)?
        .captures_iter(routes)
        .filter(|route| &route[1] != "/logout")
    {
        let path = route[1]
            .replace("/denials/{id}", &format!("/denials/{denial}"))
            .replace("/authenticators/{id}", &format!("/authenticators/{DATABASE}"));
        let path = variable
            .replace_all(&path.replace("{user}", SECRET).replace("{name}", "acme"), "1")
            .into_owned();
        for namespace in ["acme", ""] {
            let url = format!("{path}?namespace={namespace}&name=hidden&q=hidden");
            let fields = [
                ("namespace", namespace),
                ("user", SECRET),
                ("name", SECRET),
                ("action", "disable"),
                ("kind", "username"),
                ("value", "hidden-value"),
                ("overlap", "0s"),
                ("generate", "on"),
            ];
            let page = web.get(&url).await?;
            ensure!(!reveals(&page.body) && page.status < 500, "{url}: {page:?}");
            opened.extend((page.status == 200).then(|| route[1].to_owned()));
            // It would ban that name in its own namespace, and then see it.
            if path != "/bans/new" || !namespace.is_empty() {
                ensure!(web.post(&url, &fields).await?.status < 500, "{url}");
            }
        }
    }
    let own = [
        "/authenticators/{id}/users",
        "/denials",
        "/groups",
        "/permissions",
        "/bans",
        "/account",
        "/authenticators/{id}/bulk",
        "/try",
        "/help",
    ];
    ensure!(
        own.iter().all(|page| opened.iter().any(|path| path == page)),
        "{opened:?}"
    );
    ensure!(
        opened.iter().all(|path| own
            .iter()
            .chain(&["/login", "/invitation/"])
            .any(|start| path.starts_with(start))),
        "{opened:?}"
    );
    assert_eq!(state().await?, before);
    cluster.passed()
}
