//! The CAs and CRLs that a centre reads from files hold at its sites.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::calls::create_authenticator;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Options, node_binary, wait_for};
use serde_json::json;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::{CentreAndSite, follow, login, restart, token_of, wait_for_login, wait_for_output};
use crate::command_line::shell::Shell;

async fn wait_for_certificate(site: &Shell, options: &str, pem: &str, is_allowed: bool) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, pem)?;
    wait_for("the decision about a certificate", async || {
        let outcome = site
            .login(&format!("--certificate {} {options}", file.path().display()))
            .await?;
        ensure!((outcome == "ALLOW") == is_allowed, "{outcome}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_that_a_file_of_the_centre_revokes_is_revoked_at_the_site() -> Result<()> {
    let mut pair = CentreAndSite::start("").await?;
    let authority = Authority::new("fleet")?;
    let [first, second] = [authority.client("first")?, authority.client("second")?].map(|one| one.certificate);
    let secrets = pair.centre.node(1)?.data_dir().join("secrets");
    fs::create_dir_all(&secrets)?;
    // With these further CAs, each file takes several pieces.
    let mut authorities = authority.certificate.clone();
    let mut other_lists = String::new();
    for number in 0..60 {
        let other = Authority::new(&format!("other-{number}"))?;
        authorities.push_str(&other.certificate);
        other_lists.push_str(&other.revocation_list("nobody")?);
    }
    let revoke = |name| {
        fs::write(
            secrets.join("ca.crl"),
            format!("{other_lists}{}", authority.revocation_list(name)?),
        )
    };
    fs::write(secrets.join("ca.pem"), authorities)?;
    revoke("first")?;
    let settings = json!({"cacertfile": "file:ca.pem", "crlfile": "file:ca.crl", "require_user": false});
    create_authenticator(
        &pair.centre.client(1).await?,
        json!({"mechanism": "certificate", "settings": settings}),
    )
    .await?;
    wait_for_certificate(&pair.at_site, "", &second, true).await?;
    wait_for_certificate(&pair.at_site, "", &first, false).await?;

    revoke("second")?;
    wait_for_certificate(&pair.at_site, "", &second, false).await?;

    // A centre that has lost its file does not take it from the site, and its other changes go on.
    fs::remove_file(secrets.join("ca.crl"))?;
    restart(&mut pair.centre).await?;
    wait_for_output(&pair.at_centre, "site get plant-7", "lacks a CA, CRL or public key").await?;
    pair.at_centre
        .text("user create newcomer --password-stdin <<< pw")
        .await?;
    wait_for_login(&pair.at_site, "newcomer", "ALLOW").await?;

    pair.line.set(Fault::Cut);
    wait_for_output(&pair.at_site, "site unfollow", "keeps `file:ca.crl`").await?;
    restart(&mut pair.site).await?;
    wait_for_certificate(&pair.at_site, "", &first, true).await?;
    wait_for_certificate(&pair.at_site, "", &second, false).await?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_of_a_maker_keeps_no_password_out_unless_it_can_be_a_pinned_one() -> Result<()> {
    let pair = CentreAndSite::start("--group plant-7").await?;
    let settings = json!({"cacertfile": Authority::new("fleet")?.certificate});
    create_authenticator(
        &pair.centre.client(1).await?,
        json!({"mechanism": "certificate", "settings": settings}),
    )
    .await?;
    let changes = "user create outsider --authenticator certificate
                   authenticator move certificate front
                   ban add --username last-change";
    pair.at_centre.script(changes).await?;
    wait_for_login(&pair.at_site, "last-change", "BANNED").await?;
    let of_maker = Authority::new("maker")?.client("pinned")?.certificate;
    let password = "--username ada --password-stdin <<< pw";
    wait_for_certificate(&pair.at_site, password, &of_maker, true).await?;

    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, &of_maker)?;
    let pin = format!(
        "user create pinned --authenticator certificate --certificate {}",
        file.path().display()
    );
    pair.at_centre.text(&pin).await?;
    wait_for_certificate(&pair.at_centre, password, &of_maker, false).await?;
    wait_for_certificate(&pair.at_site, password, &of_maker, false).await?;
    assert_eq!(login(&pair.at_site, "ada").await?, "ALLOW");
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_finds_the_only_node_of_its_centre_that_has_a_file() -> Result<()> {
    let centre = Options::new(node_binary!(), 3).start().await?;
    let authority = Authority::new("fleet")?;
    let secrets = centre.node(2)?.data_dir().join("secrets");
    fs::create_dir_all(&secrets)?;
    fs::write(
        secrets.join("ca.der"),
        CertificateDer::from_pem_slice(authority.certificate.as_bytes())?,
    )?;
    let settings = json!({"cacertfile": "file:ca.der", "require_user": false});
    create_authenticator(
        &centre.client(2).await?,
        json!({"mechanism": "certificate", "settings": settings}),
    )
    .await?;
    let token = token_of(&Shell::new(&centre, 2)?, "site create plant-7").await?;
    centre.agree().await?;

    let (site, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let at_site = Shell::new(&site, 1)?;
    let line = SiteLine::open(&centre).await?;
    follow(&at_site, &line.endpoints(), &token).await?;
    wait_for_certificate(&at_site, "", &authority.client("meter")?.certificate, true).await?;
    centre.passed()?;
    site.passed()
}
