//! Crosses each way to close access with each interface and each kind of user. Then it tries the old credentials and the old topic.
//! The response must have named whatever still works, and must have no warning if nothing does.
//! That also holds if the device is blocked during the change, and the block is lifted before the attempt.

mod blocks;
mod consequences;
mod device;
mod interfaces;
mod questions;
mod receipts;
mod script;
mod services;
mod sheets;
mod twins;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::Cluster;
use cluster_tests::authority::Authority;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::ensure_account;
use portcullis::wire::Client;
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};
use tempfile::TempDir;

use self::blocks::Block;
use self::device::{Credential, Device, Kind};
use self::interfaces::Interface;
use crate::command_line::shell::Shell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Delete,
    Disable,
    Expire,
    NewPassword,
    EndOverlap,
    QuarantineFirst,
    QuarantineLast,
    Ban,
    /// The user joins a group that only allows.
    Ordinary,
}

impl Change {
    const ALL: [Self; 9] = [
        Self::Delete,
        Self::Disable,
        Self::Expire,
        Self::NewPassword,
        Self::EndOverlap,
        Self::QuarantineFirst,
        Self::QuarantineLast,
        Self::Ban,
        Self::Ordinary,
    ];

    fn is_of_password(self) -> bool {
        matches!(self, Self::NewPassword | Self::EndOverlap)
    }

    fn is_quarantine(self) -> bool {
        matches!(self, Self::QuarantineFirst | Self::QuarantineLast)
    }

    /// The groups of the user afterwards.
    fn groups(self) -> &'static [&'static str] {
        match self {
            Self::QuarantineFirst => &["quarantine", "meters"],
            Self::QuarantineLast => &["meters", "quarantine"],
            Self::Ordinary => &["meters", "beta"],
            _ => &["meters"],
        }
    }
}

struct Fleet {
    cluster: Cluster,
    client: Client,
    shell: Shell,
    editor: WebClient,
    http: reqwest::Client,
    url: String,
    authority: Authority,
    folder: TempDir,
}

impl Fleet {
    async fn start() -> Result<Self> {
        let (cluster, shell, http, url) = crate::api::json_api::start().await?;
        let client = cluster.client(1).await?;
        ensure_account(&client, "ed", Role::Editor, PASSWORD).await?;
        let fleet = Self {
            editor: WebClient::new(&url)?.sign_in("ed", PASSWORD).await?,
            authority: Authority::new("fleet")?,
            folder: tempfile::tempdir()?,
            cluster,
            client,
            shell,
            http,
            url,
        };
        let file = fleet.write("chain.yaml", &fleet.chain())?;
        fleet.shell.text(&format!("apply --overwrite -f {file}")).await?;
        for namespace in ["", "--namespace acme"] {
            fleet
                .shell
                .script(&format!(
                    "rules set {namespace} --group meters 'allow all acme/#'
                rules set {namespace} --group beta 'allow all acme/beta'
                rules set {namespace} --group quarantine 'deny all $everything'"
                ))
                .await?;
        }
        Ok(fleet)
    }

    fn chain(&self) -> Value {
        json!({"chain": "global", "authenticators": [
            {"mechanism": "password_based", "backend": "built_in_database", "namespace_separator": ":", "password_hash_algorithm": {"name": "sha256"}},
            {"mechanism": "scram", "backend": "built_in_database", "namespace_separator": ":", "iteration_count": 4096},
            {"mechanism": "certificate", "cacertfile": self.authority.certificate, "require_user": false},
        ]})
    }

    /// Returns the path of the file.
    fn write(&self, name: &str, content: &Value) -> Result<String> {
        let path = self.folder.path().join(name);
        std::fs::write(&path, content.to_string())?;
        Ok(path.display().to_string())
    }

    /// Returns what is wrong with one cell.
    async fn check(
        &self,
        device: &Device,
        interface: Interface,
        change: Change,
        block: Option<Block>,
    ) -> Result<Vec<String>> {
        let mut credentials = device.kind.credentials().to_vec();
        credentials.retain(|credential| !change.is_of_password() || *credential != Credential::Certificate);
        let mut tickets = Vec::new();
        for credential in &credentials {
            let ticket = device
                .log_in(self, *credential)
                .await?
                .context("a new device cannot log in")?;
            ensure!(
                device.may_publish(self, *credential, &ticket).await?,
                "a new device may not publish"
            );
            tickets.push(ticket);
        }
        if change == Change::EndOverlap {
            device.rotate(self).await?;
        }

        if let Some(block) = block {
            block.set(self, device, true).await?;
        }
        let response = interface.send(self, device, change).await?;
        if let Some(block) = block {
            block.set(self, device, false).await?;
        }
        let mut causes = Vec::new();
        for (credential, ticket) in credentials.into_iter().zip(tickets) {
            let keeps_topic = device.may_publish(self, credential, &ticket).await?;
            let gets_in = match device.log_in(self, credential).await? {
                Some(ticket) if change.is_quarantine() => device.may_publish(self, credential, &ticket).await?,
                login => login.is_some(),
            };
            if change == Change::Ordinary {
                assert!(gets_in && keeps_topic);
            } else if change == Change::EndOverlap && !gets_in && keeps_topic {
                causes.push(CONNECTION);
            } else if gets_in || keeps_topic {
                let is_twin = credential != device.kind.credentials()[0];
                causes.push(if change.is_quarantine() && !is_twin {
                    "quarantine"
                } else {
                    credential.word()
                });
            }
        }

        if device.includes_twins
            && let Some(cause) = causes.iter().find(|cause| !device.may_remain(cause, change))
        {
            return Ok(vec![format!("the twin keeps its access by `{cause}`")]);
        }

        let warnings = response.warnings.to_lowercase();
        let unnamed = causes.iter().filter(|cause| !warnings.contains(**cause));
        let mut faults: Vec<_> = unnamed.map(|cause| format!("silent about `{cause}`")).collect();
        // A file that replaces a blocked user warns that it lifts the block.
        let lifts_block =
            block.is_some() && matches!(interface, Interface::Import | Interface::Apply | Interface::EmqxApi);
        if causes.is_empty() && !warnings.is_empty() && !lifts_block {
            faults.push(format!("needless warning: {warnings}"));
        }
        // The receipt for the end of an overlap is only about new logins.
        let is_closed = causes.iter().all(|cause| *cause == CONNECTION);
        // Nothing but its disabling can stop a certificate that needs no user.
        let is_closed = is_closed || warnings.contains("must stay disabled");
        if response.receipt_holds.is_some_and(|holds| holds != is_closed) {
            faults.push("wrong receipt".to_owned());
        }
        Ok(faults)
    }
}

const CONNECTION: &str = "connect";

async fn check_cells(kinds: &[Kind], includes_twins: bool) -> Result<()> {
    check_cells_after(None, kinds, includes_twins).await
}

async fn check_cells_after(block: Option<Block>, kinds: &[Kind], includes_twins: bool) -> Result<()> {
    let fleet = Fleet::start().await?;
    let mut cells = 0;
    let mut failed = Vec::new();
    for &kind in kinds {
        for interface in Interface::ALL {
            for change in Change::ALL {
                if !interface.has(change) || (kind == Kind::Certificate && change.is_of_password()) {
                    continue;
                }
                if block.is_some_and(|block| !block.can_precede(change, kind, interface)) {
                    continue;
                }
                cells += 1;
                let mut device = Device::create(&fleet, kind, format!("device-{cells}")).await?;
                device.includes_twins = includes_twins;
                let checked = fleet.check(&device, interface, change, block).await;
                let faults = checked.unwrap_or_else(|error| vec![format!("{error:#}")]);
                if !faults.is_empty() {
                    failed.push(format!("{kind:?}, {interface:?}, {change:?}: {}", faults.join("; ")));
                }
                device.remove(&fleet).await?;
            }
        }
    }
    assert!(
        failed.is_empty(),
        "after {block:?}, {} of {cells} cells fail:\n{}",
        failed.len(),
        failed.join("\n")
    );
    fleet.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_interface_names_the_scram_twin_that_still_gets_in() -> Result<()> {
    check_cells(&[Kind::WithScramTwin], false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_other_kind_of_user_is_shut_out_or_the_response_says_why_not() -> Result<()> {
    check_cells(
        &[
            Kind::Plain,
            Kind::Superuser,
            Kind::Certificate,
            Kind::WithCertificateTwin,
            Kind::OfTenant,
            Kind::OfTenantWithScramTwin,
        ],
        false,
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_interface_can_shut_the_twins_out_too() -> Result<()> {
    check_cells(
        &[
            Kind::WithScramTwin,
            Kind::WithCertificateTwin,
            Kind::OfTenantWithScramTwin,
        ],
        true,
    )
    .await
}

const BLOCKED_KINDS: [Kind; 4] = [
    Kind::Plain,
    Kind::WithScramTwin,
    Kind::WithCertificateTwin,
    Kind::OfTenantWithScramTwin,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lifted_ban_opens_nothing_in_silence() -> Result<()> {
    check_cells_after(Some(Block::Ban), &BLOCKED_KINDS, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lifted_disabling_opens_nothing_in_silence() -> Result<()> {
    check_cells_after(Some(Block::Disabling), &BLOCKED_KINDS, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lifted_expiry_opens_nothing_in_silence() -> Result<()> {
    check_cells_after(Some(Block::Expiry), &BLOCKED_KINDS, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_enabled_authenticator_opens_nothing_in_silence() -> Result<()> {
    check_cells_after(Some(Block::ScramIsOff), &BLOCKED_KINDS, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_twins_that_are_changed_too_stay_closed() -> Result<()> {
    for block in Block::ALL {
        check_cells_after(Some(block), &[Kind::WithScramTwin], true).await?;
    }
    Ok(())
}
