//! Client certificates that OpenSSL makes. The tests of the brokers use them too.

use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, node_binary};
use serde_json::json;
use tempfile::TempDir;

use crate::command_line::shell::Shell;
use cluster_tests::wait_for;
use portcullis::wire::pb::v1;

/// All have the key `device.key`. `plain` is of version 1, and the list too.
const SCRIPT: &str = r#"
for key in ca device; do openssl ecparam -genkey -noout -name prime256v1 -out $key.key; done
printf '%s\n' '[ca]' default_ca=own '[own]' database=index new_certs_dir=. rand_serial=yes default_md=sha256 policy=any unique_subject=no \
  default_crl_days=30 '[any]' commonName=supplied '[client]' extendedKeyUsage=clientAuth subjectAltName=DNS:ada.example \
  '[server]' extendedKeyUsage=serverAuth subjectAltName=IP:127.0.0.1 '[authority]' basicConstraints=critical,CA:TRUE >conf
touch index
openssl req -new -x509 -days 30 -key ca.key -subj /CN=fleet -out ca.crt
openssl req -new -x509 -days 30 -key device.key -subj /CN=fleet -out other-ca.crt
openssl req -new -x509 -days 30 -key device.key -subj /CN=solo -out solo.crt
ca() { openssl ca -batch -notext -config conf -cert ca.crt -keyfile ca.key "$@"; }
issue() { openssl req -new -key device.key -subj "/CN=$2" -out request; file=$1; shift 2; ca -in request -out $file.crt -days 20 "$@"; }
issue ada ada -extensions client
issue renewed ada -extensions client
issue stranger stranger -extensions client
issue plain ada
issue server ada -extensions server
issue expired ada -extensions client -startdate 20200101000000Z -enddate 20210101000000Z
issue future ada -extensions client -startdate 20900101000000Z -enddate 20910101000000Z
issue revoked ada -extensions client
issue foreign ada -extensions client -cert other-ca.crt -keyfile device.key
issue below-device ada -extensions client -cert stranger.crt -keyfile device.key
issue branch branch -extensions authority
issue below-branch ada -extensions client -cert branch.crt -keyfile device.key
ca -gencrl -cert branch.crt -keyfile device.key -out branch.crl
ca -revoke revoked.crt
ca -gencrl -out list.crl
ca -gencrl -crlhours 1 -out brief.crl
ca -revoke branch.crt
ca -gencrl -out later.crl
cat ca.crt other-ca.crt >both.crt
cat below-branch.crt branch.crt >chain.crt
openssl x509 -in ada.crt -outform der -out ada.der
"#;

pub(crate) struct Certificates(TempDir);

impl Certificates {
    /// Also creates the authenticator with their CA, and the user ada.
    pub(crate) async fn create(shell: &Shell) -> Result<Self> {
        let files = Self(tempfile::tempdir()?);
        let output = Command::new("sh")
            .args(["-ec", SCRIPT])
            .current_dir(&files.0)
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let settings = json!({"cacertfile": files.read("ca.crt")? + files.read("branch.crt")?.as_str(), "crlfile": files.read("list.crl")? + files.read("branch.crl")?.as_str()});
        shell
            .text(&format!(
                "authenticator create -f - <<< {}",
                json!({"mechanism": "certificate", "settings": settings})
            ))
            .await?;
        shell.text("user create ada --authenticator certificate").await?;
        Ok(files)
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn read(&self, name: &str) -> Result<String> {
        Ok(std::fs::read_to_string(self.path(name))?)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_is_admitted_by_its_ca_or_its_pin_and_denied_with_its_reason() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let files = Certificates::create(&shell).await?;
    let check = async |cases: &[(&str, &str)]| {
        for (options, expected) in cases {
            assert_eq!(
                shell.login(&format!("--certificate {}", files.path(options))).await?,
                *expected,
                "{options}"
            );
        }
        anyhow::Ok(())
    };
    let set = async |settings: serde_json::Value| {
        shell
            .run(&format!(
                "authenticator update certificate -f - <<< {}",
                json!({"settings": settings})
            ))
            .await
    };
    shell.text("settings set --detailed-reasons true --yes").await?;
    check(&[
        ("ada.crt", "ALLOW"),
        ("ada.der --username ada", "ALLOW"),
        ("plain.crt", "ALLOW"),
        ("below-branch.crt", "ALLOW"),
        ("ada.crt --username root", "CERTIFICATE_NAME_MISMATCH"),
        ("expired.crt", "CERTIFICATE_EXPIRED"),
        ("future.crt", "CERTIFICATE_NOT_YET_VALID"),
        ("revoked.crt", "CERTIFICATE_REVOKED"),
        ("foreign.crt", "CERTIFICATE_UNTRUSTED"),
        ("below-device.crt", "CERTIFICATE_UNTRUSTED"),
        ("server.crt", "CERTIFICATE_UNTRUSTED"),
        ("solo.crt", "CERTIFICATE_UNTRUSTED"),
        ("stranger.crt", "UNKNOWN_USER"),
    ])
    .await?;
    assert!(
        shell
            .json(&format!("login --certificate {}", files.path("ada.crt")))
            .await?["expireAt"]
            .is_string()
    );

    // No CA is trusted without its list.
    let authorities = files.read("ca.crt")? + files.read("branch.crt")?.as_str();
    let with_lists = async |lists: String| set(json!({"cacertfile": authorities, "crlfile": lists})).await;
    let refused = String::from_utf8(with_lists(files.read("list.crl")?).await?.stderr)?;
    assert!(refused.contains("no list of the CA `branch`"), "{refused}");
    with_lists(files.read("branch.crl")?).await?;
    check(&[("below-branch.crt", "ALLOW"), ("revoked.crt", "CERTIFICATE_UNTRUSTED")]).await?;
    with_lists(files.read("list.crl")? + files.read("branch.crl")?.as_str()).await?;

    let pin = |name: &str| {
        format!(
            "{name} --authenticator certificate --certificate {}",
            files.path("ada.crt")
        )
    };
    let warning = String::from_utf8(shell.run(&format!("user create {}", pin("mistaken"))).await?.stderr)?;
    assert!(warning.contains("does not name `mistaken`"), "{warning}");
    shell.text("user delete mistaken --authenticator certificate").await?;
    let rotated = shell
        .run(&format!("user rotate {} --overlap 1h --wait", pin("ada")))
        .await?;
    let shown = String::from_utf8([rotated.stdout, rotated.stderr].concat())?;
    assert!(
        shown.contains("old certificate") && !shown.contains("password") && !shown.contains("warning"),
        "{shown}"
    );

    shell
        .text(&format!(
            "user create solo --authenticator certificate --certificate {}",
            files.path("solo.crt")
        ))
        .await?;
    shell
        .text(&format!(
            "user rotate ada --authenticator certificate --overlap 0s --certificate {}",
            files.path("renewed.crt")
        ))
        .await?;
    check(&[
        ("solo.crt", "ALLOW"),
        ("renewed.crt", "ALLOW"),
        ("ada.crt", "CERTIFICATE_UNTRUSTED"),
    ])
    .await?;
    wait_for("denials with the name in the certificate", async || {
        Ok(shell.text("denials").await?.contains("stranger").then_some(()))
    })
    .await?;
    let unpin = v1::RotateUserRequest {
        authenticator: "certificate".into(),
        user_id: "ada".into(),
        ..Default::default()
    };
    assert!(cluster.client(1).await?.users().rotate(unpin).await.is_err());
    // The users of one tenant do not decide about another.
    shell
        .text("user create any --authenticator certificate --namespace acme")
        .await?;
    check(&[
        ("renewed.crt --namespace beta", "ALLOW"),
        ("renewed.crt --namespace acme", "UNKNOWN_USER"),
    ])
    .await?;
    shell.text("namespace delete acme --yes").await?;
    let export = shell.text("user export --authenticator certificate").await?;
    assert_eq!(
        shell
            .json(&format!("user import - --authenticator certificate <<< {export}"))
            .await?["unchanged"],
        "2"
    );
    shell
        .script("user delete ada --authenticator certificate\nuser disable solo --authenticator certificate")
        .await?;
    shell
        .refused(
            "user create bob --authenticator certificate --password-stdin <<< pw",
            "has none",
        )
        .await?;
    shell
        .refused(
            &format!("user create bob --certificate {}", files.path("ada.crt")),
            "this is another",
        )
        .await?;

    assert!(
        String::from_utf8(
            set(json!({"cacertfile": files.read("ada.crt")?, "crlfile": ""}))
                .await?
                .stderr
        )?
        .contains("is no CA")
    );
    assert!(
        set(json!({"cacertfile": files.read("ca.crt")? + files.read("branch.crt")?.as_str(), "require_user": false, "crlfile": files.read("later.crl")?}))
            .await?
            .status
            .success()
    );
    check(&[
        ("stranger.crt", "ALLOW"),
        ("below-branch.crt", "CERTIFICATE_REVOKED"),
        ("solo.crt", "USER_DISABLED"),
    ])
    .await?;
    shell.text("user create leaver --authenticator certificate").await?;
    let deleted = shell
        .run("user delete leaver --authenticator certificate --wait")
        .await?;
    assert!(String::from_utf8(deleted.stderr)?.contains("the certificate can still log in"));
    assert!(String::from_utf8(deleted.stdout)?.contains("the access is not closed"));
    shell
        .script("rules set 'allow all devices/${username}'\nban add --username ada")
        .await?;
    assert_eq!(shell.permission("publish devices/stranger").await?, "ALLOW CHAIN_RULE");
    check(&[("ada.crt", "BANNED")]).await?;
    assert!(
        set(json!({"cacertfile": files.read("ca.crt")?, "require_user": false, "name_from": "dns"}))
            .await?
            .status
            .success()
    );
    check(&[
        ("ada.crt --username ada.example", "ALLOW"),
        ("plain.crt", "CERTIFICATE_NAME_MISMATCH"),
    ])
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_and_receipts_name_the_other_database_that_has_a_user() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    Certificates::create(&shell).await?;
    shell
        .text("user create tenant --authenticator certificate --namespace acme")
        .await?;
    for command in [
        "disable ada",
        "delete ada",
        "get ada",
        "disable tenant --namespace acme",
    ] {
        shell
            .refused(&format!("user {command}"), "`--authenticator certificate`")
            .await?;
    }
    let in_no_namespace = String::from_utf8(shell.run("user get tenant").await?.stderr)?;
    assert!(
        in_no_namespace.contains("tenant") && !in_no_namespace.contains("--authenticator"),
        "{in_no_namespace}"
    );

    shell
        .script("user create ada --generate\nuser create bob --generate")
        .await?;
    for command in ["user disable ada --wait", "user delete ada bob --yes --wait"] {
        shell.refused(command, "in `certificate` is unchanged").await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_see_the_names_in_a_certificate_that_comes_with_its_intermediate() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let files = Certificates::create(&shell).await?;
    let only_root = json!({
        "precondition": "clientid == cert_common_name && cert_subject == 'CN=ada'",
        "settings": {"cacertfile": files.read("ca.crt")?},
    });
    shell
        .text(&format!("authenticator update certificate -f - <<< {only_root}"))
        .await?;

    let log_in = async |file: &str, client_id: &str| {
        shell
            .login(&format!("--certificate {} --client-id {client_id}", files.path(file)))
            .await
    };
    assert_eq!(log_in("ada.crt", "ada").await?, "ALLOW");
    assert_ne!(log_in("ada.crt", "bob").await?, "ALLOW");
    assert_eq!(log_in("chain.crt", "ada").await?, "ALLOW");
    assert_ne!(log_in("below-branch.crt", "ada").await?, "ALLOW");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cas_are_shown_and_dumped_and_doctor_announces_their_end() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let files = Certificates::create(&shell).await?;
    let shown = wait_for("the CAs of the open authenticator", async || {
        let shown = shell.json("authenticator get certificate").await?;
        Ok((shown["authorities"][0]["subject"] == "CN=fleet").then_some(shown))
    })
    .await?;
    assert!(shown["authorities"][1]["expiresAt"].is_string(), "{shown}");
    wait_for("the warning of doctor", async || {
        let findings = String::from_utf8(shell.run("doctor").await?.stdout)?;
        Ok(findings.contains("the CA `branch` expires at").then_some(()))
    })
    .await?;

    // What `get` prints can be sent back, and so can the hidden values in the dumps of 0.2.0.
    let hidden = json!({"settings": {"cacertfile": "******", "crlfile": "******", "require_user": false}});
    for file in [shown, hidden] {
        shell
            .text(&format!("authenticator update certificate -f - <<< {file}"))
            .await?;
    }

    shell.text(&format!("dump {}", files.path("dump"))).await?;
    let second_cluster = Cluster::start(node_binary!(), 1).await?;
    let second = Shell::new(&second_cluster, 1)?;
    second
        .text(&format!("apply -f {} --overwrite --yes", files.path("dump")))
        .await?;
    assert_eq!(
        second
            .login(&format!("--certificate {}", files.path("stranger.crt")))
            .await?,
        "ALLOW"
    );
    assert_ne!(
        second
            .login(&format!("--certificate {}", files.path("revoked.crt")))
            .await?,
        "ALLOW"
    );
    second_cluster.passed()?;
    cluster.passed()
}
