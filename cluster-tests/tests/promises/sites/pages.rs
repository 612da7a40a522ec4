//! The pages of sites, at the centre and at a site.

use anyhow::{Context as _, Result};
use cluster_tests::browser::WebClient;
use cluster_tests::calls::ensure_account;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, wait_for};
use portcullis::wire::pb::v1::{CreateSiteRequest, Role, Site};

use super::{CentreAndSite, follow, wait_for_login, wait_for_state};

const PASSWORD: &str = "a long enough passphrase";

async fn sign_in(cluster: &Cluster, name: &str, role: Role) -> Result<WebClient> {
    ensure_account(&cluster.client(1).await?, name, role, PASSWORD).await?;
    let web = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
    web.sign_in(name, PASSWORD).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sites_are_managed_in_the_dashboard() -> Result<()> {
    let pair = CentreAndSite::prepare("--group plant-7").await?;
    let web = sign_in(&pair.centre, "adam", Role::Admin).await?;
    let mut form = [
        ("name", "plant-8"),
        ("chain", "global"),
        ("groups", "plant-8\r\n"),
        ("max_offline", "soon"),
        ("password", PASSWORD),
    ];
    assert_eq!(web.post("/sites/new", &form).await?.status, 422);
    form[3].1 = "7d";
    let created = web.post("/sites/new", &form).await?.body;
    let start = created.find("pce_plant-8_").context("no token")?;
    let token: String = created
        .chars()
        .skip(created.get(..start).unwrap().chars().count())
        .take(76)
        .collect();
    pair.at_centre.text("site delete plant-7").await?;
    follow(&pair.at_site, &pair.line.endpoints(), &token).await?;
    wait_for_state(&pair.at_centre, "UP_TO_DATE").await?;

    let page = web.get("/sites/named/plant-8/edit").await?;
    let revision = page.hidden_field("revision")?;
    form[2].1 = "plant-7\r\nplant-8";
    let edit = [&form[..], &[("revision", revision.as_str())]].concat();
    assert_eq!(web.post("/sites/named/plant-8/edit", &edit).await?.status, 303);
    assert_eq!(web.post("/sites/named/plant-8/edit", &edit).await?.status, 422);
    wait_for_login(&pair.at_site, "ada", "ALLOW").await?;

    let at_site = sign_in(&pair.site, "vera", Role::Viewer).await?;
    assert!(at_site.get("/sites").await?.body.contains("Its copy was up to date"));
    assert!(at_site.get("/sites").await?.body.contains("Groups plant-7, plant-8"));

    pair.line.set(Fault::Cut);
    wait_for("the banner", async || {
        Ok(at_site.get("/").await?.body.contains("can lack changes").then_some(()))
    })
    .await?;
    pair.line.set(Fault::None);

    let client = pair.centre.client(1).await?;
    for number in 0..60 {
        let site = Some(Site {
            name: format!("shop-{number:02}"),
            ..Site::default()
        });
        client.sites().create(CreateSiteRequest { site }).await?;
    }
    let viewer = sign_in(&pair.centre, "vera", Role::Viewer).await?;
    let list = viewer.get("/sites").await?.body;
    assert!(list.contains("60 new") && list.contains("shop-40") && !list.contains("shop-50"));
    assert!(
        viewer
            .get("/sites?contains=plant")
            .await?
            .body
            .contains("/sites/named/plant-8")
    );
    assert_eq!(viewer.post("/sites/named/plant-8/token", &form).await?.status, 403);

    let deleted = web.post("/sites/named/plant-8/delete", &form).await?.body;
    assert!(deleted.contains("ada\nbob"), "{deleted}");
    pair.passed()
}
