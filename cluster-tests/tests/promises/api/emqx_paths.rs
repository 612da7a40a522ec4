//! Scripts that were written for EMQX's REST API.

use anyhow::{Context as _, Result};
use reqwest::Client;
use serde_json::{Value, json};

use super::json_api::{send, start};
use crate::command_line::shell::Shell;

/// Each line has a request, and after `=>` its status and a part of its response.
const SCRIPT: &str = r#"
GET /api/v5/status => 200 emqx is running
POST U {"user_id": "a/b c", "password": "one"} => 201 {"user_id":"a/b c","is_superuser":false,"namespace":null}
POST U {"user_id": "a/b c", "password": "two"} => 409 "code":"ALREADY_EXISTS"
PUT U/a%2Fb%20c {"password": "two", "is_superuser": true} => 200 {"user_id":"a/b c","is_superuser":true}
PUT U/a%2Fb%20c {"password": "three"} => 200 "is_superuser":true
PUT U/a%2Fb%20c {"user_id": "x", "password": "x"} => 400 "code":"BAD_REQUEST"
PUT U/nobody {"password": "x"} => 404 "code":"NOT_FOUND"
POST U {"user_id": "dev", "password": "pw"} => 201 dev
POST U?ns=acme {"user_id": "dev", "password": "pw"} => 201 "namespace":"acme"
DELETE U/dev {"namespace": "acme"} => 204
GET U?limit=1 => 200 {"data":[{"user_id":"a/b c","is_superuser":true}],"meta":{"page":1,"limit":1,"hasnext":true,"count":2}}
GET U?like_user_id=ev => 200 "hasnext":false}}
GET U?is_superuser=true => 200 "count":1
POST /api/v5/authentication/password_based:built_in_database/import_users?type=plain [{"user_id": "dev", "password": "pw"}, {"user_id": "new", "password": "x"}] => 200 {"total":2,"success":1,"override":1,"skipped":0,"failed":0}
POST /api/v5/authentication/password_based:built_in_database/import_users?type=plain [{"user_id": "ok", "password": "x"}, {"user_id": "bad"}] => 400 nothing was imported
GET U/ok => 404 NOT_FOUND
POST /api/v5/authorization/sources {"type": "built_in_database", "enable": true} => 204
POST /api/v5/authorization/sources {"type": "ldap"} => 400 the types of sources
POST R/users [{"username": "dev", "rules": [{"topic": "t/${clientid}", "permission": "allow", "action": "all"}]}] => 204
POST R/users [{"username": "other", "rules": [{"topic": "x", "permission": "deny", "action": "all"}]}, {"username": "dev", "rules": []}] => 409 ALREADY_EXISTS
GET R/users/other => 404 NOT_FOUND
GET R/users?like_username=de => 200 [{"username":"dev","rules":[{"topic":"t/${clientid}","permission":"allow","action":"all","qos":[0,1,2],"retain":"all"}]}]
PUT R/clients/c2 {"clientid": "c2", "rules": [{"topic": "t/#", "permission": "deny", "action": "publish", "qos": [0], "retain": false}]} => 204
PUT R/clients/c2 {"clientid": "c3", "rules": []} => 400 differ
PUT R/users/dev {"username": "dev", "rules": [{"topic": "x", "permission": "allow", "action": "all", "ipaddr": "10.0.0.1"}]} => 400 `ipaddr` is not supported
POST R/all {"rules": [{"topic": "news", "permission": "allow", "action": "subscribe", "retain": true}]} => 204
GET R/all => 200 "topic":"news"
GET R/all?ns=acme => 200 {"rules":[]}
POST /api/v5/authentication {"mechanism": "jwt", "use_jwks": false, "algorithm": "hmac-based", "secret": "0123456789abcdef0123456789abcdef"} => 200 "secret":"******"
POST /api/v5/authentication {"mechanism": "jwt", "algorithm": "hmac-based", "secret": "0123456789abcdef0123456789abcdef"} => 409 ALREADY_EXISTS
PUT /api/v5/authentication/jwt/position/before:password_based%3Abuilt_in_database => 204
GET /api/v5/authentication => 200 [{"enable":true,"id":"jwt"
PUT /api/v5/authentication/jwt {"mechanism": "jwt", "enable": false, "use_jwks": false, "algorithm": "hmac-based", "secret": "******"} => 204
GET /api/v5/authentication/jwt => 200 "enable":false
PUT /api/v5/authentication/jwt {"mechanism": "jwt", "algorithm": "hmac-based", "secret": "******", "audience": "fleet", "leeway": 7, "from": "username"} => 204
PUT /api/v5/authentication/jwt {"mechanism": "jwt", "algorithm": "hmac-based", "secret": "******"} => 204
GET /api/v5/authentication/jwt => 200 fleet
GET /api/v5/authentication/jwt => 200 "from":"password","leeway":7,
PUT /api/v5/authentication/jwt {"mechanism": "jwt", "algorithm": "hmac-based", "secret": "******", "leeway": null} => 204
GET /api/v5/authentication/jwt => 200 "leeway":30,
POST /api/v5/authentication {"mechanism": "password_based", "backend": "http", "enable": false, "method": "get", "url": "http://127.0.0.1:1/a", "request_timeout": 5} => 400 milliseconds from 10 to 60000
POST /api/v5/authentication {"mechanism": "password_based", "backend": "http", "enable": false, "method": "get", "url": "http://127.0.0.1:1/a", "request_timeout": 5000, "secrets": {"key": "hush"}} => 200 "request_timeout":"5s"
PUT /api/v5/authentication/password_based:http {"mechanism": "password_based", "backend": "http", "enable": false, "method": "get", "url": "http://127.0.0.1:1/a", "request_timeout": 50} => 204
GET /api/v5/authentication/password_based:http => 200 "request_timeout":"50ms","secrets":{"key":"******"}
PUT /api/v5/authentication/password_based:http {"mechanism": "password_based", "backend": "http", "enable": false, "method": "get", "url": "http://127.0.0.1:2/a"} => 400 `settings.secrets.key`: Enter
DELETE /api/v5/authentication/password_based:http => 204
GET /api/v5/authentication/jwt/status => 200 "node_status":[{"node":"portcullis@1"
GET /api/v5/authentication/jwt/users => 400 BAD_REQUEST
PUT /api/v5/authentication/order [{"id": "password_based:built_in_database"}, {"id": "jwt"}] => 204
POST /api/v5/authentication/jwt/metrics/reset => 204
DELETE /api/v5/authentication/jwt => 204
DELETE /api/v5/authentication/jwt => 204
POST /api/v5/banned {"as": "peerhost_net", "who": "10.0.0.0/8", "by": "me", "until": 4102444800} => 200 "until":"2100-01-01T00:00:00+00:00"
POST /api/v5/banned {"as": "username", "who": "new"} => 200 "until":"infinity"
POST /api/v5/banned {"as": "username", "who": "new"} => 400 ALREADY_EXISTS
POST /api/v5/banned {"as": "clientid", "who": "c", "until": "2001-01-01T00:00:00Z"} => 400 future
GET /api/v5/banned?like_username=^n => 200 "count":1
DELETE /api/v5/banned/peerhost_net/10.0.0.0%2F8 => 204
DELETE /api/v5/banned/clientid/c => 404 NOT_FOUND
POST /api/v5/banned?ns=north {"as": "username", "who": "local"} => 200 "who":"local"
POST /api/v5/banned?ns=south {"as": "username", "who": "local"} => 200 "who":"local"
GET /api/v5/banned?ns=north => 200 "count":1
DELETE /api/v5/banned/username/local => 404 NOT_FOUND
DELETE /api/v5/banned/username/local?ns=north => 204
DELETE /api/v5/banned?ns=south => 204
GET /api/v5/banned => 200 "who":"new"
DELETE /api/v5/clients/c1 => 501 to the broker
GET /api/v5/banned/a/b/c => 404 no such path
GET /api/v5/authentication/settings => 501 its own cache
GET /api/v5/authentication/node_cache/status => 501 its own cache
GET U/?limit=1 => 200 "limit":1
GET U?page=0 => 400 BAD_REQUEST
PUT U/dev/ {"password": "pw", "is_superuser": "false"} => 200 "is_superuser":false
PUT U/dev {"password": "pw", "is_superuser": "no"} => 400 true or false
PUT R/clients/c9 {"clientid": "c9", "rules": [{"topic": "x/#", "permission": "allow", "action": "all", "qos": []}, {"topic": "a/*", "permission": "allow", "action": "publish", "qos": ["1"], "retain": "false"}]} => 204
GET R/clients/c9 => 200 "rules":[{"topic":"eq a/*","permission":"allow","action":"publish","qos":[1],"retain":false}]
POST /api/v5/authentication/password_based:built_in_database/import_users [] => 400 BAD_REQUEST
PUT /api/v5/authentication/password_based:built_in_database/position/before: => 400 must be
"#;

const SOURCES: &str = r#"
POST S {"type": "redis", "enable": "false", "server": "127.0.0.1:1", "redis_type": "single", "cmd": "HGETALL acl:${username}"} => 204
POST S {"type": "redis", "enable": false, "server": "127.0.0.1:1", "cmd": "HGETALL acl:${username}"} => 400 already exists
POST S {"type": "http", "enable": false, "method": "post", "url": "http://127.0.0.1:1/a", "body": {"password": "hush", "topic": "${topic}"}, "request_timeout": 500} => 204
GET S => 200 "enable":true},{"type":"http"
GET S/http => 200 "password":"******"
PUT S/http {"type": "http", "enable": false, "method": "post", "url": "http://127.0.0.1:1/a", "body": {"password": "******"}} => 204
POST /portcullis.v1.Authenticators/Get {"id": "rules:http"} => 200 "body":{"password":"hush"}
PUT S/http {"type": "http", "enable": false, "method": "post", "url": "http://127.0.0.1:2/a", "body": {"password": "******"}} => 400 send it again
PUT S/http {"type": "redis"} => 400 differ
POST S/http/move {"position": "after:redis"} => 204
GET S => 200 "enable":true},{"type":"redis"
PUT S/order [{"type": "built_in_database"}, {"type": "http"}, {"type": "redis"}] => 204
PUT S/order [{"type": "http"}] => 400 each source once
PUT /api/v5/authentication/order [{"id": "password_based:built_in_database"}] => 204
GET S => 200 "enable":true},{"type":"http"
POST S/http/move {"position": "before:built_in_database"} => 204
GET S => 200 {"sources":[{"type":"http"
POST S/built_in_database/move {"position": "rear"} => 204
GET S => 200 {"type":"built_in_database","enable":true}]}
POST S/built_in_database/move {"position": "front"} => 204
GET S => 200 {"sources":[{"type":"built_in_database"
GET S/built_in_database/status => 200 "status":"connected"
GET S/http/status => 200 "allow":0
GET /api/v5/authentication/rules:http => 404 rule source
DELETE /api/v5/authentication/rules:http => 404 rule source
DELETE /api/v5/authorization/cache => 204
DELETE S/file => 204
DELETE S/http => 204
DELETE S/http => 404 NOT_FOUND
PUT /api/v5/authorization/settings {"no_match": "allow", "deny_action": "disconnect"} => 200 set it at the broker
PUT /api/v5/authorization/settings {"no_match": "allow", "deny_action": "ignore"} => 200 "deny_action":"ignore"
GET /api/v5/authorization/settings => 200 "deny_action":"ignore"
POST /portcullis.v1.Authenticators/GetRules {} => 200 "noMatch":"ALLOW"
PUT /api/v5/authorization/settings {"no_match": "maybe"} => 400 must be
PUT /api/v5/authorization/settings {"no_match": "deny", "cache": {"enable": true}} => 200 "ttl":"1m"}}
GET /api/v5/authorization/settings => 200 "no_match":"deny"
POST /portcullis.v1.Authenticators/Create {"authenticator": {"chain": "tcp:inner", "mechanism": "anonymous"}} => 200 tcp:inner
PUT /api/v5/authorization/settings {"no_match": "deny"} => 200 `tcp:inner`
DELETE R => 400 disable it first
DELETE R?force=true => 204
GET R/clients => 200 "count":0
GET R/all => 200 {"rules":[]}
"#;

const CLEANUP: &str = "
DELETE /api/v5/banned => 204
GET /api/v5/banned => 200 \"count\":0
DELETE R/users/dev => 204
DELETE R/users/dev => 404 NOT_FOUND
DELETE U/dev => 204
DELETE U/dev => 404 NOT_FOUND
";

const USERS: &str = "/api/v5/authentication/password_based%3Abuilt_in_database/users";

/// Sends the requests of a script such as [`SCRIPT`]. A path can begin with `U` for the users, `S` for the sources or `R` for the rules.
pub(crate) async fn run_script(script: &str, shell: &Shell, http: &Client, url: &str) -> Result<()> {
    for line in script.lines().filter(|line| !line.is_empty()) {
        let (request, expected) = line.split_once(" => ").context("no result")?;
        let mut words = request.splitn(3, ' ');
        let method = words.next().context("no method")?;
        let path = words.next().context("no path")?;
        let path = match path.split_at(1) {
            ("U", rest) => format!("{USERS}{rest}"),
            ("S", rest) => format!("/api/v5/authorization/sources{rest}"),
            ("R", rest) => format!("/api/v5/authorization/sources/built_in_database/rules{rest}"),
            _ => path.to_owned(),
        };
        let request = http.request(method.parse()?, format!("{url}{path}"));
        let request = if path.starts_with("/api/") {
            request.basic_auth("any", Some(shell.key()))
        } else {
            request.bearer_auth(shell.key())
        };
        let (status, body) = send(request.body(words.next().unwrap_or_default().to_owned())).await?;
        assert!(
            status.to_string() == expected[..3] && body.to_string().contains(expected[3..].trim()),
            "{line}\n{status} {body}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_for_emqx_works_with_another_address_and_key() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    let run = async |script: &str| run_script(script, &shell, &http, &url).await;
    assert_eq!(
        send(http.get(format!("{url}/status"))).await?,
        (200, json!("Node portcullis@1 is started\nemqx is running"))
    );
    run(SCRIPT).await?;
    assert_eq!(
        shell.login("--username 'a/b c' --password-stdin <<< three").await?,
        "ALLOW"
    );
    assert_ne!(shell.login("--username new --password-stdin <<< x").await?, "ALLOW");
    assert_eq!(
        shell.permission("--username dev --client-id c1 publish t/c1").await?,
        "ALLOW NAME_RULE dev"
    );
    assert_eq!(
        shell.permission("--username dev --client-id c2 publish t/c2").await?,
        "DENY NAME_RULE c2"
    );
    run(CLEANUP).await?;
    run(SOURCES).await?;
    let (_, authenticators) = send(
        http.get(format!("{url}/api/v5/authentication"))
            .bearer_auth(shell.key()),
    )
    .await?;
    assert_eq!(authenticators.as_array().map(Vec::len), Some(1));

    let form = "--x\r\nContent-Disposition: form-data; name=\"filename\"; filename=\"u.csv\"\r\n\r\nuser_id,password,is_superuser\nzed,pw,false\r\n--x--\r\n";
    let import = http
        .post(format!("{url}{}?type=plain", USERS.replace("/users", "/import_users")))
        .header("content-type", "multipart/form-data; boundary=x");
    let log_in = |password: &str| {
        http.post(format!("{url}/api/v5/login"))
            .body(json!({"username": "admin", "password": password}).to_string())
    };
    let (_, token) = send(log_in(shell.key())).await?;
    assert_eq!(
        send(
            import
                .bearer_auth(token["token"].as_str().context("no token")?)
                .body(form)
        )
        .await?
        .1["success"],
        1
    );

    let (viewer, tenant) = (
        shell.with_new_key("v --role viewer").await?,
        shell.with_new_key("t --role editor --namespace acme").await?,
    );
    let delete = || http.delete(format!("{url}{USERS}/zed"));
    for (request, status, code) in [
        (delete(), 401, "AUTHORIZATION_HEADER_ERROR"),
        (delete().basic_auth("a", Some("b")), 401, "BAD_API_KEY_OR_SECRET"),
        (delete().bearer_auth("b"), 401, "BAD_TOKEN"),
        (log_in("public"), 401, "BAD_USERNAME_OR_PWD"),
        (delete().bearer_auth(viewer.key()), 403, "UNAUTHORIZED_ROLE"),
        (delete().bearer_auth(tenant.key()), 404, "NOT_FOUND"),
        (
            http.get(format!("{url}{USERS}?ns=beta")).bearer_auth(tenant.key()),
            403,
            "UNAUTHORIZED_ROLE",
        ),
        (
            delete().bearer_auth(shell.key()).header("origin", "null"),
            403,
            "UNAUTHORIZED_ROLE",
        ),
    ] {
        let (found, error) = send(request).await?;
        assert_eq!((found, &error["code"]), (status, &Value::from(code)), "{error}");
    }
    assert_eq!(shell.users("").await?, "a/b c new zed");
    cluster.passed()
}
