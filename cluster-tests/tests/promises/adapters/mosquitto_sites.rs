//! Mosquitto at a site, which reaches a centre of three nodes over 150 ms and 1 Mbit/s.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{
    SCRAM, create_authenticator, create_built_in, create_operator, create_scram_with_user, set_rules,
};
use cluster_tests::device::{Credential, Device, DeviceSettings};
use cluster_tests::line::MEGABIT;
use cluster_tests::mqtt::Connect;
use cluster_tests::ports::PortBlock;
use cluster_tests::proxy::Fault;
use cluster_tests::servers::Mosquitto;
use cluster_tests::site_line::SiteLine;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::pb::v1::{FetchRecordsRequest, Role};
use prost::Message as _;
use serde_json::json;

use super::fleets::{default_plugin_lines, plugin_lines};
use super::setup::AdapterTest;
use super::transports::TlsListener;
use crate::command_line::shell::Shell;
use crate::sites::{follow, token_of, wait_for_output, wait_for_state};

const PLANTED_USER: &str = "planted-user-of-plant-8";
const PLANTED_SECRET: &str = "planted-secret-of-the-office";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn devices_at_a_site_log_in_without_the_line_and_a_ban_follows_when_it_returns() -> Result<()> {
    let mut site = start_site().await?;
    let tls = TlsListener::prepare(&mut site, "")?;
    let centre = start_centre(&tls).await?;
    let at_centre = Shell::new(&centre, 1)?;
    let at_site = Shell::new(&site.cluster, 1)?;
    let token = token_of(&at_centre, "site create plant-7 --group plant-7 --secrets-of jwt").await?;
    let line = SiteLine::open_slow(&centre, Duration::from_millis(150), MEGABIT).await?;
    follow(&at_site, &line.endpoints(), &token).await?;
    wait_for_state(&at_centre, "UP_TO_DATE").await?;
    let mut broker = Mosquitto::start(&[default_plugin_lines(&site)?, tls.lines.clone()].concat()).await?;
    drop(connect_all(&broker, &tls, &["meter"]).await?);

    line.set(Fault::Silence);
    site.stop_nodes().await?;
    site.cluster.start_all()?;
    broker.restart(|lines| lines).await?;
    let devices = connect_all(&broker, &tls, &["meter", "never-connected"]).await?;
    assert!(Connect::new("outsider", "pw").is_denied(broker.address()).await?);
    assert!(Connect::new("meter", "wrong").is_denied(broker.address()).await?);

    line.set(Fault::Cut);
    at_centre.text("ban add --username meter").await?;
    wait_for_output(&at_site, "status", "the centre does not answer").await?;
    line.set(Fault::None);
    let (banned, others) = devices.split_first().context("no device")?;
    banned
        .wait_until("its denial", |record| !record.denials.is_empty())
        .await?;
    for device in others {
        device
            .publish_all(&format!("devices/{}/data", device.name), 1..2)
            .await?;
        assert_eq!(device.record().logins.len(), 1, "{} was disconnected", device.name);
    }

    nothing_planted_has_left_the_centre(&centre, &token, &mut site).await?;
    broker.stop().await?;
    centre.passed()?;
    site.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_its_rule_source_a_site_admits_devices_and_loses_no_message() -> Result<()> {
    let mut source = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let centre = Options::new(node_binary!(), 1).start().await?;
    let at_centre = Shell::new(&centre, 1)?;
    let settings = json!({"method": "post", "url": source.url(), "body": {"username": "${username}"}});
    let rules = json!({"id": "acl", "mechanism": "rules", "backend": "http", "settings": settings});
    create_authenticator(&centre.client(1).await?, rules).await?;
    let users = "user create meter --rule 'allow publish #' --password-stdin <<< pw
                 user create panel --rule 'allow subscribe data/#' --password-stdin <<< pw
                 user create office --password-stdin <<< pw";
    at_centre.script(users).await?;
    let mut site = start_site().await?;
    let at_site = Shell::new(&site.cluster, 1)?;
    let line = SiteLine::open(&centre).await?;
    follow(
        &at_site,
        &line.endpoints(),
        &token_of(&at_centre, "site create plant-7").await?,
    )
    .await?;
    wait_for_output(&at_site, "authorize --username office subscribe data/#", "ALLOW").await?;
    let mut broker = Mosquitto::start(&(plugin_lines(&site)? + "persistence true\n")).await?;
    let address = broker.address();
    let device = |name| DeviceSettings::new(address, name, "pw");
    let panel = device("panel").subscribing_to("data/#").connect().await?;
    let office = device("office").subscribing_to("data/#").connect().await?;
    panel.leave().await?;
    office.leave().await?;
    let meter = device("meter").connect().await?;
    meter.publish_all("data/before", 0..5).await?;

    source.stop().await;
    line.set(Fault::Cut);
    restart_both(&mut site, &mut broker).await?;
    panel.come_back();
    office.come_back();
    // Only the source allows the subscription of this session, so it waits with its queue.
    wait_for_output(&at_site, "denials --client office", "acl").await?;
    meter.publish_all("data/meanwhile", 5..10).await?;
    panel.receive_all(0..10).await?;
    assert_eq!(office.record().logins.len(), 1);

    source.start_again()?;
    office.receive_all(0..10).await?;
    office.leave().await?;
    source.stop().await;
    restart_both(&mut site, &mut broker).await?;
    let without_session = DeviceSettings {
        keeps_session: false,
        ..device("office")
    };
    drop(without_session.connect().await?);
    broker.stop().await?;
    centre.passed()?;
    site.passed()
}

/// The node loses the answers of its sources, and the plugin its lists.
async fn restart_both(site: &mut AdapterTest, broker: &mut Mosquitto) -> Result<()> {
    site.cluster.node(1)?.terminate()?;
    site.cluster.node_mut(1)?.exited(Duration::from_secs(60)).await?;
    site.cluster.start_all()?;
    site.cluster.ready().await?;
    broker.restart(|lines| lines).await
}

async fn start_site() -> Result<AdapterTest> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let client = cluster.client(1).await?;
    Ok(AdapterTest {
        key: create_operator(&client, "broker", Role::Client).await?.api_key,
        node: cluster.node(1)?.adapters,
        cluster,
        ports: PortBlock::reserve()?,
        folder: tempfile::tempdir()?,
    })
}

async fn start_centre(tls: &TlsListener) -> Result<Cluster> {
    let options = Options::new(node_binary!(), 3).with_steady_leader();
    let (centre, _) = options.start_without_authenticators().await?;
    let client = centre.client(1).await?;
    create_authenticator(&client, hs256_authenticator()).await?;
    let settings = json!({"cacertfile": tls.authority.certificate});
    create_authenticator(&client, json!({"mechanism": "certificate", "settings": settings})).await?;
    create_built_in(&client, json!({})).await?;
    create_scram_with_user(&client, PLANTED_USER, "pw").await?;
    let office = json!({
        "id": "office", "mechanism": "jwt", "precondition": "username == 'office'",
        "settings": {"algorithm": "hmac-based", "secret": PLANTED_SECRET.repeat(2)},
    });
    create_authenticator(&client, office).await?;
    set_rules(&client, "", &["allow all devices/${username}/#"]).await?;
    let users = format!(
        "user create meter --group plant-7 --password-stdin <<< pw
         user create never-connected --group plant-7 --password-stdin <<< pw
         user create scram-meter --group plant-7 --authenticator {SCRAM} --password-stdin <<< pw
         user create certified --group plant-7 --authenticator certificate
         user create outsider --password-stdin <<< pw
         user create {PLANTED_USER} --group plant-8 --password-stdin <<< pw"
    );
    Shell::new(&centre, 1)?.script(&users).await?;
    centre.agree().await?;
    Ok(centre)
}

/// The devices with these passwords come first. Each has received a message of its own.
async fn connect_all(broker: &Mosquitto, tls: &TlsListener, with_passwords: &[&str]) -> Result<Vec<Device>> {
    let device = |name: &str, credential| DeviceSettings {
        credential,
        is_mqtt_5: true,
        ..DeviceSettings::new(broker.address(), name, "").subscribing_to(&format!("devices/{name}/#"))
    };
    let password = |name: &&str| device(name, Credential::Password("pw".to_owned()));
    let mut all: Vec<_> = with_passwords.iter().map(password).collect();
    let token = || hs256_token(&json!({"sub": "with-token", "exp": 4_000_000_000_u64}));
    all.push(device("with-token", Credential::Token(Arc::new(token))));
    all.push(device("scram-meter", Credential::Scram("pw".to_owned())));
    let certificate = tls.client_config(&tls.authority.client("certified")?)?;
    all.push(DeviceSettings {
        broker: tls.address,
        ..device("certified", Credential::Certificate(certificate))
    });

    let mut devices = Vec::new();
    for settings in all {
        let device = settings.connect().await?;
        device
            .publish_all(&format!("devices/{}/data", device.name), 0..1)
            .await?;
        device.receive_all(0..1).await?;
        devices.push(device);
    }
    Ok(devices)
}

/// Each search must also find a user of the scope, which shows that it would find a planted one.
async fn nothing_planted_has_left_the_centre(centre: &Cluster, token: &str, site: &mut AdapterTest) -> Result<()> {
    let everything = FetchRecordsRequest {
        max_bytes: u32::MAX,
        ..FetchRecordsRequest::default()
    };
    let client = centre.client_with_key(2, Some(token.to_owned())).await?;
    let answer = client.sites().fetch(everything).await?.into_inner().encode_to_vec();
    let own_secret = hs256_authenticator()["settings"]["secret"].to_string();
    ensure!(has(&answer, "never-connected") && has(&answer, &own_secret));
    ensure!(!has(&answer, PLANTED_USER) && !has(&answer, PLANTED_SECRET));

    site.stop_nodes().await?;
    let mut disk = Vec::new();
    read_all(&site.cluster.node(1)?.data_dir(), &mut disk)?;
    ensure!(has(&disk, "never-connected"));
    for hidden in [PLANTED_USER, PLANTED_SECRET, token, own_secret.trim_matches('"')] {
        ensure!(!has(&disk, hidden), "the disk of the site has `{hidden}`");
    }
    Ok(())
}

fn has(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn read_all(folder: &Path, bytes: &mut Vec<u8>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            read_all(&path, bytes)?;
        } else if path.is_file() {
            bytes.extend(fs::read(path)?);
        }
    }
    Ok(())
}
