//! Imports of sheets with their own columns, of templates and of exports.

use anyhow::{Context as _, Result};
use cluster_tests::calls::message;
use portcullis::wire::pb::v1::CreateUserRequest;
use serde_json::json;

use super::Fleet;

const SCRIPT: &str = r"
user import - --dry-run <<< user;pwd;Status|a;one;Active|b;two;Inactive => 1 --column Status=enabled
user import - --dry-run <<< user;pwd;Status|a;one;1|b;two;7 => 1 so they have no guess
user import - --dry-run <<< sep=,|Serial,Secret|a,one => 1 has no header with known names
user import - <<< user;pwd;Phase|p;one;new|q;two;stolen => 0 `Phase` may say which users are blocked
user import - <<< user;pwd;Valve;Notes|p;one;open;|q;two;closed;lost => 0 `Valve` may say
user import - <<< user;pwd;Stolen|a;one;no|b;two;yes => 1 may restrict users
user import - <<< USER_ID,PASSWORD,ATTRIBUTES.SITE|p,one,north => 0 sets the attribute `SITE`
user import - --dry-run --column Status=ignore <<< user;pwd;Status|b;two;Inactive => 0 blocks none
user import - --column Status=enabled --column Lost=disabled --column Revoked=disabled <<< user;pwd;Status;Lost;Revoked|a;one;Active;;|b;two;Inactive;;|c;three;Enabled;no;yes
login --username a --password-stdin <<< one
login --username b --password-stdin <<< two => 1 DENY
login --username c --password-stdin <<< three => 1 DENY
user import - --dry-run --generate-passwords DIR/none.csv <<< user;Key type|d;RSA-2048 => 1 'Key type=ignore'
user import - --dry-run <<< user;pwd|d;RSA-2048|e;RSA-2048|f;RSA-2048 => 0 the same password
user import - --dry-run <<< user;pwd;expiry|d;one;04/03/2031|e;two;25/11/2032 => 0 2031-03-04
user import - --dry-run <<< user;pwd;expiry|d;one;11/25/2032|e;two;4/3/31 1:00 PM => 0 2031-04-03T13
user import - --dry-run <<< user;pwd;expiry|d;one;25/11/2032|e;two;04/03/2031|f;six;11/25/2032 => 1 do not settle it
user import - --dry-run <<< user;pwd;expiry|d;one;04/03/2031|e;two;25.11.2032 => 1 do not settle it
user import - --dry-run --column End=expires_at:month-first <<< user;pwd;End|d;one;04/03/2031 => 0 2031-04-03
user import - --dry-run --column End=expires_at:month-first <<< user;pwd;End|d;one;25/11/2032 => 1 another order
user import - --type plain <<< user;pwd|user-1;the password of user-1 => 1 published
user create short --generate --password-length 25 => 0 argon2id
user rotate short --overlap 0s --generate --password-length 26 => 0 generated
user create tiny --generate --password-length 11 => 2 12 to 32
user import - --generate-passwords DIR/imported.csv --password-length 15 <<< user|imported
user get imported => 0 argon2id
user bulk rotate --prefix short --overlap 1h --yes --passwords DIR/short.csv --password-length 15
user bulk rotate --resume --overlap 1h --yes --passwords DIR/short.csv --password-length 15 => 0 0 rotated
user bulk rotate --resume --overlap 1h --yes --passwords DIR/short.csv => 1 of the chosen length
user get short => 0 argon2id";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_admits_no_user_that_its_sheet_blocks() -> Result<()> {
    let fleet = Fleet::start().await?;
    fleet.play(SCRIPT).await?;
    for name in ["imported", "short"] {
        let file = std::fs::read_to_string(fleet.folder.path().join(format!("{name}.csv")))?;
        let password = file
            .lines()
            .nth(1)
            .and_then(|row| row.split(',').nth(1))
            .context("no password")?;
        assert_eq!(password.len(), 15);
        assert_eq!(
            fleet
                .shell
                .login(&format!("--username {name} --password-stdin <<< {password}"))
                .await?,
            "ALLOW"
        );
    }
    let template = async || fleet.shell.text("user template --type plain").await;
    assert_ne!(template().await?, template().await?);
    fleet.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_and_oddest_users_survive_an_export() -> Result<()> {
    let fleet = Fleet::start().await?;
    let attributes: serde_json::Map<_, _> = (0..62)
        .map(|number| (format!("a{number}"), json!("\u{1}\"".repeat(512))))
        .collect();
    for user in [
        json!({"userId": "large", "attributes": attributes}),
        json!({"userId": "m", "namespace": "acme"}),
    ] {
        let request = json!({"user": user, "password": {"generate": true}});
        fleet
            .client
            .users()
            .create(message::<CreateUserRequest>(request)?)
            .await?;
    }
    for format in ["csv", "json", "ndjson"] {
        let file = fleet.shell.text(&format!("user export --format {format}")).await?;
        let imported = fleet.shell.json(&format!("user import - <<< {file}")).await?;
        assert_eq!(imported["unchanged"], "2", "{format}: {imported}");
    }
    fleet.cluster.passed()
}

const OTHER_FILES: &str = r#"
user import - <<< d1:BCRYPT:1000:1000::/srv/1::|d2:BCRYPT:1000:1000::/srv/2::nologin=y => 0 1 user with `nologin` or `fail` (line 2)
user list --prefix d2 -o json => 0 "disabled": true
user import - <<< d3:BCRYPT::::::allow_nets=10.0.0.0/8 => 0 `allow_nets` no longer applies
user import - <<< d4:BCRYPT:1000:1000::/srv/4:/bin/false => 0 the fields after the hash of 1 user (line 1)
user import - <<< d5:BCRYPT:::
user import - <<< m1:SHA256 => 1 --algorithm sha256
user import - --algorithm sha256 --salt-position disable <<< m1:SHA256|m2:BCRYPT|m3:plain => 1 bcrypt 1, sha256 1
login --username m1 --password-stdin <<< secret
user import - --generate-passwords DIR/1.csv <<< {"realm": "plant", "users": [{"username": "j1", "enabled": true}]} => 0 the list `users`
user import - --generate-passwords DIR/2.csv <<< {"groups": [{"name": "readers"}],|"users": [{"name": "j2"}]} => 0 the list `users`
user import - --column serial=user_id --column code=password <<< {"kind": "x", "meters": [{"serial": "j3", "code": "pw"}]} => 0 the list `meters`
user import - --generate-passwords DIR/4.csv <<< {"clients": [{"clientId": "c"}], "devices": [{"user": "j4"}]} => 0 the list `devices`
user import - --generate-passwords DIR/5.csv --column name=user_id <<< {"name": "j5", "parts": [{"name": "part"}]} => 0 left out: `parts`
user import - <<< {"users": [{"user": "j6", "password": "pw"}]}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_names_what_it_reads_and_leaves_out_of_password_files_and_json() -> Result<()> {
    let fleet = Fleet::start().await?;
    let script = OTHER_FILES
        .replace("BCRYPT", "$2b$12$wtY3h20mUjjmeaClpqZVveDWGlHzCGsvuThMlneGHA7wVeFYyns2u")
        .replace(
            "SHA256",
            "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b",
        );
    fleet.play(&script).await?;
    assert_eq!(fleet.shell.users("").await?, "d1 d2 d3 d4 d5 j1 j2 j3 j4 j5 j6 m1 m2");
    fleet.cluster.passed()
}
