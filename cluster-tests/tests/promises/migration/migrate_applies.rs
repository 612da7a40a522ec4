//! What `migrate` writes, `apply` takes, unless the list of losses announces the refusal.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Options, node_binary};
use fastrand::Rng;
use serde_json::{Value, json};

use super::migrate_go_auth::HASH as GO_AUTH_HASH;
use crate::command_line::shell::Shell;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data");
const SET_UPS_OF_EACH_BROKER: u64 = 12;
const MOSQUITTO_HASH: &str =
    "$7$101$owbZzs1y0pDOfu8t$9sBO67UCyHKKCaTGtEMLeM9xoGuzmQhwSEXTxXlhVd1i2pJSY0ZNSDVPAw8onfjhnzj5pqduBKyqoQJEC2qfNg==";
const NAMES: [&str; 7] = ["ann", "zoë", "a b", "007", "null", "a/b", "x+"];
const TOPICS: [&str; 10] = [
    "#",
    "a/+/b",
    "$SYS/#",
    "a/*",
    "a/%u",
    "x-%c/#",
    "${clientid}/#",
    "$share/g/a",
    "a,b",
    "a: b",
];

/// Returns whether the files were applied. `arguments` follow `migrate`.
async fn move_in(shell: &Shell, arguments: &str, chain: &str) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let out = folder.path().join("moved");
    let at = out.display();
    shell
        .text(&format!("migrate {arguments} --chain {chain} --out {at}"))
        .await?;
    let listed = fs::read_to_string(out.join("not-carried.txt")).unwrap_or_default();
    let output = shell.run(&format!("apply -f {at} --yes --no-test")).await?;
    let is_applied = output.status.success();
    ensure!(
        is_applied != listed.contains("`apply` refuses"),
        "{chain}: {}\n{listed}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(is_applied)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_export_of_emqx_applies() -> Result<()> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let shell = Shell::new(&cluster, 1)?;
    let mut applied = 0;
    for version in ["5.8", "6.2"] {
        for entry in fs::read_dir(format!("{DATA}/emqx-{version}/exports"))? {
            let export = entry?.path();
            let name = export.file_name().context("no name")?.to_string_lossy();
            // `every_recorded_export_keeps_its_logins_and_allows_no_more_topics` applies these.
            if name.starts_with("hash-") || name.starts_with("acl-") {
                continue;
            }
            let mut arguments = format!("emqx {}/export.tar.gz", export.display());
            for (option, file) in [("config", "effective.conf"), ("acl", "acl.conf")] {
                if export.join(file).exists() {
                    arguments.push_str(&format!(" --{option} {}/{file}", export.display()));
                }
            }
            ensure!(move_in(&shell, &arguments, &name).await?, "{name} is refused");
            applied += 1;
        }
    }
    assert_eq!(applied, 11);
    cluster.passed()
}

/// Writes the files of a broker into a folder, and returns the arguments of `migrate`.
type Generator = fn(&mut Rng, &Path) -> Result<String>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_set_ups_apply() -> Result<()> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let shell = Shell::new(&cluster, 1)?;
    let generators: [(&str, Generator); 3] = [("emqx", emqx), ("mosquitto", mosquitto), ("rabbitmq", rabbitmq)];
    for (broker, generate) in generators {
        let mut applied = 0;
        for seed in 0..SET_UPS_OF_EACH_BROKER {
            let folder = tempfile::tempdir()?;
            let arguments = generate(&mut Rng::with_seed(seed), folder.path())?;
            applied += u64::from(move_in(&shell, &arguments, &format!("{broker}-{seed}")).await?);
        }
        assert!(applied * 2 > SET_UPS_OF_EACH_BROKER, "{broker}: {applied}");
    }
    cluster.passed()
}

fn one_of<T: Clone>(random: &mut Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())].clone()
}

/// At least one of the choices, in any order.
fn some_of<T: Clone>(random: &mut Rng, choices: &[T]) -> Vec<T> {
    let mut chosen = choices.to_vec();
    random.shuffle(&mut chosen);
    chosen.truncate(random.usize(1..=choices.len()));
    chosen
}

fn emqx_rules(random: &mut Rng) -> String {
    let mut lines = Vec::new();
    for topic in some_of(random, &TOPICS) {
        let name = one_of(random, &NAMES);
        let conditions = [
            "all".to_owned(),
            format!(r#"{{username, "{name}"}}"#),
            format!(r#"{{clientid, {{re, "^{name}"}}}}"#),
            r#"{ipaddr, "10.0.0.0/8"}"#.to_owned(),
            r#"{zone, "z"}"#.to_owned(),
        ];
        let permission = one_of(random, &["allow", "deny"]);
        let who = one_of(random, &conditions);
        let action = one_of(random, &["all", "subscribe", "{publish, [{qos, 1}, {retain, false}]}"]);
        lines.push(format!(
            r#"{{{permission}, {who}, {action}, ["{topic}", {{eq, "{topic}"}}]}}."#
        ));
    }
    lines.join("\n")
}

fn emqx(random: &mut Rng, folder: &Path) -> Result<String> {
    let timeout = one_of(random, &[json!("5s"), json!("15s"), json!(8000)]);
    let value = one_of(
        random,
        &["${username}", "${proto_name}", "${client_attrs.site}", "${peerhost}"],
    );
    let algorithm = one_of(random, &["sha256", "md5", "bcrypt", "plain"]);
    let with = |mut settings: Value, more: Value| {
        cluster_tests::conformance::merge(&mut settings, more);
        settings
    };
    let sql = json!({"server": "127.0.0.1:1", "database": "mqtt", "username": "mqtt", "password": 1234});
    let redis = json!({"server": "127.0.0.1:1", "redis_type": "single"});
    let http = json!({"method": "post", "url": "http://127.0.0.1:1/a", "request_timeout": timeout});
    let authenticators = [
        json!({"mechanism": "password_based", "backend": "built_in_database", "password_hash_algorithm": {"name": algorithm}}),
        json!({"mechanism": "scram", "backend": "built_in_database", "algorithm": "sha512"}),
        json!({"mechanism": "jwt", "use_jwks": false, "algorithm": "hmac-based", "secret": "0123456789abcdef0123456789abcdef"}),
        with(
            sql.clone(),
            json!({"mechanism": "password_based", "backend": "mysql", "query_timeout": timeout,
            "query": "SELECT password_hash, salt FROM mqtt_user WHERE username = ${username} LIMIT 1"}),
        ),
        with(
            redis.clone(),
            json!({"mechanism": "password_based", "backend": "redis", "cmd": "HMGET user:${username} password_hash"}),
        ),
        with(
            http.clone(),
            json!({"mechanism": "password_based", "backend": "http", "body": {"password": "${password}"}}),
        ),
    ];
    let sources = [
        json!({"type": "file", "rules": emqx_rules(random)}),
        json!({"type": "built_in_database", "enable": false}),
        with(
            sql,
            json!({"type": "postgresql", "query": "SELECT permission, action, topic FROM acl WHERE username = ${username}"}),
        ),
        with(
            redis,
            json!({"type": "redis", "cmd": "HGETALL acl:${username}", "compatibility_mode": "disabled"}),
        ),
        with(
            http,
            json!({"type": "http", "body": {"who": value, "topic": "${topic}"}}),
        ),
    ];
    let computed = one_of(
        random,
        &[json!([]), json!([{"expression": "clientid", "set_as_attr": "site"}])],
    );
    let settings = json!({
        "mqtt": {"client_attrs_init": computed},
        "authentication": some_of(random, &authenticators),
        "authorization": {
            "no_match": one_of(random, &["allow", "deny"]),
            "node_cache": {"enable": random.bool(), "cache_ttl": "30s"},
            "sources": some_of(random, &sources),
        },
    });
    fs::write(folder.join("emqx.conf"), format!("{settings:#}"))?;
    Ok(format!("emqx {}/emqx.conf", folder.display()))
}

fn go_auth_lines(random: &mut Rng) -> String {
    let backends = some_of(random, &["files", "http", "postgres", "redis"]).join(", ");
    let options = [
        format!("backends {backends}"),
        format!("http_timeout {}", one_of(random, &[0, 2, 30, 600])),
        format!("cache {}", random.bool()),
        "acl_cache_seconds 90\nfiles_password_path go-passwd\nfiles_acl_path acl".to_owned(),
        "http_host 127.0.0.1\nhttp_port 1\nhttp_getuser_uri /user\nhttp_aclcheck_uri /acl\nhttp_superuser_uri /su"
            .to_owned(),
        "redis_port 1\npg_port 1\npg_dbname d\npg_user u\npg_userquery SELECT h FROM t WHERE n = $1 LIMIT 1".to_owned(),
        "pg_aclquery SELECT topic FROM acl WHERE n = $1 AND rw >= $2".to_owned(),
    ];
    format!(
        "plugin go-auth.so\nauth_opt_{}\n",
        options.join("\n").replace('\n', "\nauth_opt_")
    )
}

fn dynamic_security(random: &mut Rng) -> Value {
    let mut acls = Vec::new();
    for topic in some_of(random, &TOPICS) {
        let kinds = [
            "publishClientSend",
            "publishClientReceive",
            "subscribeLiteral",
            "subscribePattern",
        ];
        acls.push(json!({"acltype": one_of(random, &kinds), "topic": topic, "allow": random.u8(..5) > 0}));
    }
    let client = |name| json!({"username": name, "encoded_password": MOSQUITTO_HASH, "roles": [{"rolename": "r"}]});
    json!({
        "clients": some_of(random, &NAMES).into_iter().map(client).collect::<Vec<_>>(),
        "roles": [{"rolename": "r", "acls": acls}],
        "groups": [{"groupname": "guests", "roles": [{"rolename": "r"}]}],
        "anonymousGroup": "guests",
        "defaultACLAccess": {"subscribe": random.bool(), "publishClientReceive": random.bool(), "publishClientSend": random.bool()},
    })
}

fn mosquitto(random: &mut Rng, folder: &Path) -> Result<String> {
    let mut acl = Vec::new();
    for name in some_of(random, &NAMES) {
        for topic in some_of(random, &TOPICS) {
            let kind = one_of(random, &["topic", "topic", "pattern"]);
            acl.push(format!(
                "{kind} {} {topic}",
                one_of(random, &["read", "write", "readwrite", "deny"])
            ));
        }
        acl.push(format!("user {name}"));
    }
    fs::write(folder.join("acl"), acl.join("\n"))?;
    for (file, hash) in [("passwd", MOSQUITTO_HASH), ("go-passwd", GO_AUTH_HASH)] {
        let lines: Vec<_> = some_of(random, &NAMES)
            .iter()
            .map(|name| format!("{name}:{hash}"))
            .collect();
        fs::write(folder.join(file), lines.join("\n"))?;
    }
    fs::write(folder.join("dynamic.json"), dynamic_security(random).to_string())?;

    let plugins = [
        go_auth_lines(random),
        "plugin mosquitto_dynamic_security.so\nplugin_opt_config_file dynamic.json\n".to_owned(),
    ];
    let mut config = "per_listener_settings true\n".to_owned();
    for port in 1..=random.u8(1..=2) {
        let plugin = one_of(random, &plugins);
        config.push_str(&format!("listener {port}\nallow_anonymous {}\n", random.bool()));
        config.extend(some_of(random, &["password_file passwd\n", "acl_file acl\n", &plugin]));
    }
    fs::write(folder.join("mosquitto.conf"), config)?;
    Ok(format!("mosquitto {}/mosquitto.conf", folder.display()))
}

fn rabbitmq(random: &mut Rng, folder: &Path) -> Result<String> {
    let patterns = [".*", "", "^amq\\.", "^(a|b)$", "^{username}-.*", "(?i)a", "a b"];
    let mut users = Vec::new();
    let mut permissions = Vec::new();
    let mut topic_permissions = Vec::new();
    for name in some_of(random, &NAMES) {
        let tags = some_of(random, &["administrator", "monitoring"]);
        users.push(
            json!({"name": name, "password_hash": "AAECA0FBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFB", "tags": tags}),
        );
        for host in some_of(random, &["/", "plant", "a/b", "#"]) {
            let [configure, read, write] = [(); 3].map(|()| one_of(random, &patterns));
            permissions
                .push(json!({"user": name, "vhost": host, "configure": configure, "read": read, "write": write}));
            if random.bool() {
                topic_permissions
                    .push(json!({"user": name, "vhost": host, "exchange": "amq.topic", "read": write, "write": read}));
            }
        }
    }
    let definitions = json!({"users": users, "permissions": permissions, "topic_permissions": topic_permissions});
    fs::write(folder.join("definitions.json"), definitions.to_string())?;
    Ok(format!("rabbitmq {}/definitions.json", folder.display()))
}
