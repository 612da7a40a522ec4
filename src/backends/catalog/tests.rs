//! All backends accept EMQX's settings and describe their own.

use serde_json::{Value, json};

use super::{check, kinds};
use crate::ParsedSettings;
use crate::testing::record;

/// EMQX's configuration objects, as its documentation and API show them.
const EMQX: &str = r#"[
    {"id":"password_based:built_in_database","mechanism":"password_based","backend":"built_in_database","enable":true,"precondition":"",
     "user_id_type":"username","password_hash_algorithm":{"name":"sha256","salt_position":"suffix"},
     "bootstrap_file":"${EMQX_ETC_DIR}/auth-built-in-db-bootstrap.csv","bootstrap_type":"plain"},
    {"id":"scram:built_in_database","mechanism":"scram","backend":"built_in_database","enable":true,"precondition":"","algorithm":"sha256","iteration_count":4096},
    {"id":"jwt","mechanism":"jwt","enable":true,"precondition":"","use_jwks":false,"algorithm":"hmac-based","secret":"******","secret_base64_encoded":false,
     "from":"password","acl_claim_name":"acl","verify_claims":{"username":"${username}"},"disconnect_after_expire":true,"on_missing_jwt":"ignore"},
    {"id":"jwt","mechanism":"jwt","use_jwks":true,"endpoint":"https://idp/.well-known/jwks.json","headers":{"Accept":"application/json"},"pool_size":8,
     "refresh_interval":300,"max_fail_count":5,"ssl":{"enable":true,"verify":"verify_none"},"from":"password","acl_claim_name":"acl","verify_claims":{},
     "disconnect_after_expire":true,"on_missing_jwt":"ignore","enable":true,"precondition":""},
    {"id":"password_based:mysql","mechanism":"password_based","backend":"mysql","server":"127.0.0.1:3306","database":"mqtt","username":"root","password":"******",
     "pool_size":8,"connect_timeout":"15s","disable_prepared_statements":false,"query_timeout":"5s",
     "query":"SELECT password_hash, salt, is_superuser FROM mqtt_user WHERE username = ${username} LIMIT 1",
     "password_hash_algorithm":{"name":"sha256","salt_position":"prefix"},"ssl":{"enable":false},"enable":true,"precondition":""},
    {"id":"password_based:redis","redis_type":"single","server":"127.0.0.1:6379","database":0,"pool_size":8,
     "cmd":"HMGET mqtt:${username} password_hash salt is_superuser","password_hash_algorithm":{"name":"sha256","salt_position":"prefix"}},
    {"id":"password_based:mongodb","mongo_type":"rs","servers":"h1:27017,h2:27017","replica_set_name":"rs0","r_mode":"master","w_mode":"unsafe","database":"mqtt",
     "collection":"mqtt_user","filter":{"username":"${username}"},"password_hash_field":"password_hash","salt_field":"salt","is_superuser_field":"is_superuser"},
    {"id":"password_based:http","method":"post","url":"http://127.0.0.1:8080/auth?clientid=${clientid}","hostname_resolution":"static","allowed_hosts":[],
     "headers":{"accept":"application/json","cache-control":"no-cache","connection":"keep-alive","content-type":"application/json","keep-alive":"timeout=30, max=1000"},
     "body":{"username":"${username}","password":"${password}"},"pool_size":8,"connect_timeout":"15s","request_timeout":"5s","enable_pipelining":100,"max_inactive":"10s"},
    {"id":"password_based:ldap","server":"127.0.0.1:389","username":"root","password":"******","base_dn":"uid=${username},ou=testdevice,dc=emqx,dc=io",
     "filter":"(objectClass=mqttUser)","query_timeout":"5s","request_timeout":"10s","pool_size":8,"method":{"type":"bind","bind_password":"${password}",
     "is_superuser_attribute":"isSuperuser","clientid_override_attribute":"clientIdOverride"}},
    {"id":"cinfo","mechanism":"cinfo","checks":[{"is_match":["str_eq(username,'')","str_eq(nth(1,tokens(clientid,'-')),'v1')"],"result":"deny"}]}
]"#;

#[test]
fn every_configuration_of_emqx_is_accepted_as_it_is() {
    let all: Vec<Value> = serde_json::from_str(EMQX).unwrap();
    assert_eq!(all.len(), 10);
    for mut settings in all {
        let id = settings["id"].as_str().unwrap().to_owned();
        let (mechanism, backend) = id.split_once(':').unwrap_or((&id, ""));
        // These are fields of the authenticator, and no settings of its backend.
        for common in ["id", "mechanism", "backend", "enable", "precondition"] {
            settings.as_object_mut().unwrap().shift_remove(common);
        }
        let filled = check(mechanism, backend, &settings).unwrap_or_else(|violations| panic!("{id}: {violations:?}"));
        assert_eq!(check(mechanism, backend, &filled), Ok(filled), "{id}");
    }
}

#[test]
fn numbers_may_be_text_as_in_files_of_emqx() {
    let redis = json!({
        "server": "a", "cmd": "GET ${username}", "pool_size": "8", "database": "5678",
        "password_hash_algorithm": {"name": "pbkdf2", "mac_fun": "sha256", "iterations": "2"},
    });
    let filled = check("password_based", "redis", &redis).unwrap();
    assert_eq!((&filled["pool_size"], &filled["database"]), (&json!(8), &json!(5678)));
    assert_eq!(filled["password_hash_algorithm"]["iterations"], 2);
    let bcrypt = json!({"password_hash_algorithm": {"name": "bcrypt", "salt_rounds": "6"}});
    let filled = check("password_based", "built_in_database", &bcrypt).unwrap();
    assert_eq!(filled["password_hash_algorithm"]["salt_rounds"], 6);
    let filled = check("scram", "built_in_database", &json!({"iteration_count": "4096"})).unwrap();
    assert_eq!(filled["iteration_count"], 4096);
}

#[test]
fn an_unknown_kind_is_refused_with_the_known_ones() {
    let refused = |mechanism: &str, backend: &str| check(mechanism, backend, &json!({})).unwrap_err().remove(0);
    for (mechanism, backend, field, why) in [
        ("oauth", "", "mechanism", "password_based"),
        ("password_base", "", "mechanism", "did you mean `password_based`?"),
        ("", "", "mechanism", "is required"),
        ("password_based", "oracle", "backend", "built_in_database"),
    ] {
        let violation = refused(mechanism, backend);
        assert_eq!(violation.field, field);
        assert!(violation.why.contains(why), "{violation}");
    }
}

#[test]
fn tokens_need_no_server_unless_their_keys_are_fetched() {
    let is_remote = |settings: Value| ParsedSettings::stored(&record("jwt", "", &settings)).is_remote();
    assert!(is_remote(json!({"use_jwks": true, "endpoint": "https://idp/keys"})));
    assert!(!is_remote(json!({"algorithm": "hmac-based", "secret": "s"})));
}

/// Forms show the schema, so labels and help must be short.
#[test]
fn every_setting_has_a_short_label_and_short_help() {
    for kind in kinds() {
        assert!(!kind.title.is_empty() && kind.schema["additionalProperties"] == false);
        let mut faults = Vec::new();
        check_labels(&kind.schema, kind.title, &mut faults);
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    }
}

#[test]
fn every_kind_has_a_valid_example() {
    for kind in kinds() {
        let checked = check(kind.mechanism, kind.backend, &kind.schema["examples"][0]);
        assert!(checked.is_ok(), "{}: {checked:?}", kind.title);
    }
}

fn check_labels(schema: &Value, path: &str, faults: &mut Vec<String>) {
    for alternative in schema["oneOf"].as_array().into_iter().flatten() {
        check_labels(alternative, &format!("{path}({})", alternative["title"]), faults);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        check_labels(field, &path, faults);
        let words = field["title"].as_str().unwrap_or_default().split_whitespace().count();
        if !(1..=4).contains(&words) && field.get("const").is_none() {
            faults.push(format!("{path}: the label has {words} words"));
        }
        if field["description"].as_str().is_none_or(str::is_empty)
            && field.get("const").is_none()
            && !path.contains(".headers.")
        {
            faults.push(format!("{path}: the help is missing"));
        }
        let named = field["oneOf"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|alternative| &alternative["title"]);
        for value in field["enum"].as_array().into_iter().flatten().chain(named) {
            if !field["x-labels"][value.as_str().unwrap()].is_string() {
                faults.push(format!("{path}: {value} has no label"));
            }
        }
        if field["description"].as_str().is_some_and(|help| help.len() > 160) {
            faults.push(format!("{path}: the help is too long"));
        }
    }
}

fn warned(mechanism: &str, backend: &str, settings: &Value) -> Vec<String> {
    let settings = check(mechanism, backend, settings).unwrap();
    let record = record(mechanism, backend, &settings);
    ParsedSettings::stored(&record).warnings(&record)
}

fn postgresql(more: Value) -> Vec<String> {
    let mut settings = json!({
        "server": "db.test", "database": "mqtt", "username": "u",
        "query": "SELECT password_hash FROM users WHERE username = ${username}",
    });
    let more = more.as_object().cloned().unwrap();
    settings.as_object_mut().unwrap().extend(more);
    warned("password_based", "postgresql", &settings)
}

#[test]
fn unverified_tls_is_warned_of_where_it_is_used() {
    assert_eq!(postgresql(json!({})), Vec::<String>::new());
    assert_eq!(
        postgresql(json!({"ssl": {"verify": "verify_none"}})),
        Vec::<String>::new()
    );
    let warnings = postgresql(json!({"ssl": {"enable": true, "verify": "verify_none"}}));
    assert!(
        warnings.len() == 1 && warnings[0].contains("`ssl.verify`"),
        "{warnings:?}"
    );
    let http = |url: &str| {
        let ssl = json!({"verify": "verify_none"});
        let oauth2 = json!({"enable": true, "token_endpoint": url, "client_id": "c", "client_secret": "s", "ssl": ssl});
        let settings =
            json!({"method": "post", "url": url, "body": {"u": "${username}"}, "ssl": ssl, "oauth2": oauth2});
        warned("password_based", "http", &settings)
    };
    let warnings = http("https://idp.test/");
    assert!(
        warnings.len() == 2 && warnings[1].contains("`oauth2.ssl.verify`"),
        "{warnings:?}"
    );
    assert_eq!(http("http://127.0.0.1/"), Vec::<String>::new());
    let ldap = json!({
        "server": "ldap.test", "username": "cn=root", "password": "p", "base_dn": "uid=${username},dc=test",
        "starttls": true, "ssl": {"verify": "verify_none"},
    });
    assert_eq!(warned("password_based", "ldap", &ldap).len(), 1);
}

#[test]
fn versions_and_ciphers_without_effect_are_warned_of() {
    let tls = |versions: Value, ciphers: Value| {
        postgresql(json!({"ssl": {"enable": true, "versions": versions, "ciphers": ciphers}})).join("; ")
    };
    // EMQX's defaults.
    assert_eq!(tls(json!(["tlsv1.3", "tlsv1.2"]), json!([])), "");
    assert!(tls(json!(["tlsv1.3"]), json!([])).starts_with("`ssl.versions` has no effect"));
    assert!(tls(json!(null), json!(["TLS_AES_256_GCM_SHA384"])).starts_with("`ssl.ciphers` has no effect"));
}

#[test]
fn weak_hashes_are_warned_of_in_every_backend() {
    for (name, is_broken) in [
        ("plain", true),
        ("md5", true),
        ("sha", true),
        ("sha256", false),
        ("bcrypt", false),
    ] {
        let settings = json!({"password_hash_algorithm": {"name": name}});
        let remote = postgresql(settings.clone());
        assert_eq!(remote.len(), usize::from(is_broken), "{name}: {remote:?}");
        let builtin = warned("password_based", "built_in_database", &settings);
        assert!(!is_broken || !builtin.is_empty(), "{name}");
    }
    let legacy = warned(
        "password_based",
        "built_in_database",
        &json!({"allow_legacy_hashes": true}),
    );
    assert!(
        legacy.len() == 1 && legacy[0].contains("allow_legacy_hashes"),
        "{legacy:?}"
    );
}

#[test]
fn requests_and_claims_that_cannot_tell_clients_apart_are_warned_of() {
    let url = "https://auth.test/";
    for (mut settings, expected) in [
        (json!({"url": format!("{url}users/%u")}), "`url` has `%u`"),
        (
            json!({"url": url, "headers": {"X-Id": "%c"}}),
            "`headers.x-id` has `%c`",
        ),
        (
            json!({"url": url, "body": {"u": "{0}", "p": "${password}"}}),
            "`body.u` has `{0}`",
        ),
        (json!({"url": url}), "`body` has no placeholder"),
        (
            json!({"url": url, "body": {"k": "${secret.k}"}, "secrets": {"k": "v"}}),
            "`body` has no placeholder",
        ),
    ] {
        settings["method"] = "post".into();
        for mechanism in ["password_based", "scram"] {
            let warning = warned(mechanism, "http", &settings).concat();
            assert!(
                warning.starts_with(expected) && warning.contains("`${username}`"),
                "{warning}"
            );
        }
    }
    let claims = json!({"algorithm": "hmac-based", "secret": "s".repeat(32), "verify_claims": {"sub": "%u"}});
    assert!(
        warned("jwt", "", &claims)
            .concat()
            .starts_with("`verify_claims` has `%u`")
    );
}

#[test]
fn a_key_set_without_an_audience_is_warned_of() {
    for (mut settings, is_warned) in [
        (json!({}), true),
        (json!({"verify_claims": {"client_id": "${clientid}"}}), true),
        (json!({"audience": "mqtt"}), false),
        (json!({"verify_claims": {"aud": "mqtt"}}), false),
        (json!({"verify_claims": {"client_id": "fleet"}}), false),
    ] {
        (settings["use_jwks"], settings["endpoint"]) = (true.into(), "https://idp.test/keys".into());
        let warning = warned("jwt", "", &settings).concat();
        assert_eq!(warning.starts_with("`audience` is not set"), is_warned, "{settings}");
    }
}

#[test]
fn no_violation_repeats_a_secret_or_a_url_with_a_password() {
    const SECRET: &str = "76543219";
    let spellings = [SECRET, "55, 54, 53, 52", "3736353433323139", "NzY1NDMyMTk"];
    let values = [
        json!(76_543_219),
        json!([SECRET, 1]),
        json!({"authorization": [SECRET]}),
        json!({"authorization": format!("Bearer\n{SECRET}")}),
        json!(format!("env:{SECRET}")),
        json!(format!("{SECRET}!")),
        json!(format!("mysql://root:{SECRET},x@db:3306/users")),
        json!(format!("http://root:{SECRET}@db:port/?key={SECRET}")),
        json!(format!("-----BEGIN PRIVATE KEY----- {SECRET}")),
        json!(format!("-----BEGIN {SECRET}\n-----END {SECRET}-----")),
        json!("-----BEGIN PRIVATE KEY----- NzY1NDMyMTk= -----END PRIVATE KEY-----"),
        json!("-----BEGIN CERTIFICATE-----\nNzY1NDMyMTk=\n-----END CERTIFICATE-----"),
    ];
    let secrets = "password sentinel_password proxy_password secret public_key headers";
    let addresses = "server servers url endpoint proxy";
    for mut settings in serde_json::from_str::<Vec<Value>>(EMQX).unwrap() {
        let id = settings["id"].take();
        let id = id.as_str().unwrap();
        let (mechanism, backend) = id.split_once(':').unwrap_or((id, ""));
        for value in &values {
            let is_url = value.as_str().is_none_or(|text| text.contains("://"));
            let names = secrets.split(' ').chain(addresses.split(' ').filter(|_| is_url));
            let changes = names.map(|name| (name, value.clone())).chain([
                ("ssl", json!({"enable": true, "cacertfile": value})),
                ("ssl", json!({"enable": true, "certfile": value, "keyfile": value})),
                ("oauth2", json!({"client_secret": value})),
            ]);
            for (name, value) in changes.filter(|(name, value)| !value.is_array() || *name != "servers") {
                let mut settings = settings.clone();
                settings[name] = value;
                let errors = format!("{:?}", check(mechanism, backend, &settings).err());
                assert!(
                    !spellings.iter().any(|text| errors.contains(text)),
                    "{id} {name}: {errors}"
                );
            }
        }
    }
}
