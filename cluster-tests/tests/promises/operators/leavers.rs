//! The manual's "Remove a colleague", with the dashboard and the command line.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::ensure_account;
use cluster_tests::{Cluster, node_binary};
use portcullis::wire::pb::v1::Role;

use crate::command_line::shell::Shell;

/// The admin bob, and the first admin key.
struct Team {
    cluster: Cluster,
    admin: Shell,
    bob: WebClient,
}

impl Team {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(node_binary!(), 1).await?;
        for name in ["ann", "bob"] {
            ensure_account(&cluster.client(1).await?, name, Role::Admin, PASSWORD).await?;
        }
        let bob = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
        Ok(Self {
            admin: Shell::new(&cluster, 1)?,
            bob: bob.sign_in("bob", PASSWORD).await?,
            cluster,
        })
    }

    /// Submits a form that shows an API key.
    async fn key_from(&self, page: &str, fields: &[(&str, &str)]) -> Result<Shell> {
        let body = self.bob.post(page, fields).await?.body;
        let (_, rest) = body.split_once(">pck_").with_context(|| body.clone())?;
        let (key, _) = rest.split_once('<').context("no key")?;
        Ok(self.admin.with_key(&format!("pck_{key}")))
    }

    async fn key_of_bob(&self, name: &str) -> Result<Shell> {
        let fields = [
            ("key_name", name),
            ("key_role", "admin"),
            ("key_expiry", "never"),
            ("key_confirmation", PASSWORD),
        ];
        self.key_from("/operators/keys", &fields).await
    }

    /// What `doctor` says about bob, with the subject of each finding.
    async fn findings(&self) -> Result<Vec<String>> {
        let report = self.admin.json("doctor").await?;
        let mut lines = Vec::new();
        for finding in report["findings"].as_array().context("no findings")? {
            let text = |field: &str| finding[field].as_str().unwrap_or_default().to_owned();
            if text("found").contains("`bob`") {
                lines.push(format!("{}: {}", text("about"), text("found")));
            }
        }
        lines.sort();
        Ok(lines)
    }
}

async fn works(key: &Shell) -> Result<bool> {
    Ok(key.run("operator list").await?.status.success())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_go_with_their_colleague_after_their_maker_was_rotated_or_deleted() -> Result<()> {
    let team = Team::start().await?;
    let laptop = team
        .key_of_bob("pipeline")
        .await?
        .with_new_key("laptop --role admin")
        .await?;
    let second = team
        .key_of_bob("first")
        .await?
        .with_new_key("second --role admin")
        .await?;
    team.admin
        .script("operator rotate pipeline --overlap 0s\noperator delete first --yes")
        .await?;

    let deleted = team.admin.text("operator account delete bob --delete-keys").await?;
    ensure!(!works(&laptop).await? && !works(&second).await?, "{deleted}");
    ensure!(
        deleted.contains("laptop (admin, ") && deleted.contains("2 API keys"),
        "{deleted}"
    );
    ensure!(team.admin.text("operator list").await?.contains("pipeline"));
    team.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_gives_a_colleague_none_of_the_keys_that_were_made_before() -> Result<()> {
    let team = Team::start().await?;
    let shared = team.admin.with_new_key("shared --role admin --expires never").await?;
    shared.with_new_key("broker --role client").await?;
    let id = shared.key().split('_').nth(1).context("no id")?;
    team.key_from(&format!("/operators/keys/{id}"), &[("password", PASSWORD)])
        .await?;

    team.admin.text("operator account delete bob --delete-keys").await?;
    let keys = team.admin.text("operator list").await?;
    ensure!(keys.contains("broker") && !keys.contains("shared"), "{keys}");
    team.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_names_what_a_demoted_or_deleted_admin_has_seen_also_after_a_restart() -> Result<()> {
    let mut team = Team::start().await?;
    let key = team.key_of_bob("terminal").await?;
    key.text("site create plant").await?;
    key.text(&format!(
        "operator account create eve --role viewer --password-stdin <<< {PASSWORD}"
    ))
    .await?;
    ensure!(team.findings().await?.is_empty());

    let demotion = team.admin.run("operator account update bob --role viewer").await?;
    ensure!(
        String::from_utf8_lossy(&demotion.stderr).contains("API key terminal"),
        "{demotion:?}"
    );
    team.cluster.node_mut(1)?.kill().await?;
    team.cluster.start_all()?;
    team.cluster.ready().await?;
    let expected = [
        "API key terminal: `bob` has seen it, and is no admin any more",
        "account eve: `bob` has seen its password, and is no admin any more",
        "tokens of sites: `bob` has seen the token of `plant`, and is no admin any more",
    ];
    assert_eq!(team.findings().await?, expected);

    // The second command finds the keys of an account that is gone.
    team.admin.text("operator account delete bob --keep-keys").await?;
    team.admin.text("operator account delete bob --delete-keys").await?;
    ensure!(!works(&key).await?);
    team.admin
        .script("site rotate plant --overlap 0s\noperator account delete eve")
        .await?;
    assert_eq!(team.findings().await?, [""; 0]);
    team.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_previous_secret_is_named_and_makes_no_lasting_one() -> Result<()> {
    let team = Team::start().await?;
    let old = team.key_of_bob("pipeline").await?;
    let invited = old.json("operator account invite spare --role admin").await?;
    team.admin
        .script("operator account delete bob --keep-keys\noperator rotate pipeline")
        .await?;

    for command in [
        "operator rotate pipeline",
        "operator create other --role viewer",
        "operator account invite other --role admin",
        "site create plant",
    ] {
        old.refused(command, "previous secret").await?;
    }
    old.text("operator create short --role viewer --expires 1h").await?;
    let expected = [
        "API key short: `bob` has seen it, and is gone",
        "previous secret of API key pipeline: `bob` has seen it, and is gone",
    ];
    assert_eq!(team.findings().await?, expected);

    let token = invited["token"].as_str().context("no token")?;
    let fields = [("token", token), ("password", PASSWORD), ("again", PASSWORD)];
    let refused = team.bob.post("/invitation/spare", &fields).await?;
    ensure!(refused.body.contains("no admin any more"), "{refused:?}");
    team.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_was_made_with_a_password_of_the_colleague_is_named_and_kept() -> Result<()> {
    let mut team = Team::start().await?;
    let key = team.key_of_bob("own").await?;
    key.text(&format!("operator account update ann --password-stdin <<< {PASSWORD}"))
        .await?;
    team.bob = team.bob.sign_in("ann", PASSWORD).await?;
    let as_ann = team.key_of_bob("as-ann").await?;
    team.admin.text("operator account delete bob --delete-keys").await?;
    team.admin
        .text("operator account update ann --password-stdin <<< known only to ann")
        .await?;

    let expected = ["API key as-ann: `bob` can have seen it with the password of `ann`, and is gone"];
    assert_eq!(team.findings().await?, expected);
    ensure!(works(&as_ann).await?);
    team.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_names_all_that_a_deleted_key_has_made() -> Result<()> {
    let Team { cluster, admin, .. } = Team::start().await?;
    let handed = admin.with_new_key("handed --role admin --expires 30d").await?;
    let handed = handed.with_key(
        admin.json("operator rotate handed --expires never").await?["apiKey"]
            .as_str()
            .context("no key")?,
    );
    let child = handed.with_new_key("child --role admin --expires never").await?;
    admin.script("site create old\nsite create clean").await?;
    handed
        .script(&format!(
            "operator account create made --role admin --password-stdin <<< {PASSWORD}
            operator account update ann --password-stdin <<< another {PASSWORD}
            site rotate old --overlap 0s"
        ))
        .await?;
    child
        .script("operator create grandchild --role editor\nsite create new")
        .await?;
    let warnings = async || {
        let report = admin.json("doctor").await?;
        let mut lines = Vec::new();
        for finding in report["findings"].as_array().context("no findings")? {
            let text = |field: &str| finding[field].as_str().unwrap_or_default();
            if text("found").ends_with("and is gone") && text("state") == "warn" {
                let site = ["`old`", "`new`", "`clean`"]
                    .into_iter()
                    .find(|name| text("found").contains(name));
                lines.push(site.unwrap_or_else(|| text("about")).to_owned());
            }
        }
        lines.sort();
        anyhow::Ok(lines)
    };
    assert_eq!(warnings().await?, [""; 0]);

    admin.text("operator delete handed").await?;
    let expected = [
        "API key child",
        "API key grandchild",
        "`new`",
        "`old`",
        "account ann",
        "account made",
    ];
    assert_eq!(warnings().await?, expected);
    admin
        .script(&format!(
            "operator rotate child --overlap 0s
            operator rotate grandchild --overlap 0s
            site rotate old --overlap 0s
            site rotate new --overlap 0s
            operator account delete made
            operator account update ann --password-stdin <<< {PASSWORD}"
        ))
        .await?;
    assert_eq!(warnings().await?, [""; 0]);
    cluster.passed()
}
