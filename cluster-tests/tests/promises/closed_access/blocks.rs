//! A first measure against a stolen device, which the operator lifts after the change.

use anyhow::Result;
use cluster_tests::calls::{SCRAM, message};
use portcullis::wire::pb::v1 as pb;
use serde_json::json;

use super::device::{Credential, Device, Kind};
use super::interfaces::Interface;
use super::{Change, Fleet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Block {
    Ban,
    Disabling,
    Expiry,
    ScramIsOff,
}

impl Block {
    pub(super) const ALL: [Self; 4] = [Self::Ban, Self::Disabling, Self::Expiry, Self::ScramIsOff];

    /// Lifting a block would undo the change that is the same measure.
    pub(super) fn can_precede(self, change: Change, kind: Kind, interface: Interface) -> bool {
        match self {
            _ if change == Change::Ordinary => false,
            Self::Ban => change != Change::Ban,
            Self::Disabling => change != Change::Disable,
            Self::Expiry => change != Change::Expire,
            // The file of the fleet would enable the authenticator.
            Self::ScramIsOff => interface != Interface::Apply && kind.credentials().contains(&Credential::Scram),
        }
    }

    pub(super) async fn set(self, fleet: &Fleet, device: &Device, is_on: bool) -> Result<()> {
        let client = &fleet.client;
        let bans = json!({"namespace": device.namespace, "bans": [{"kind": "USERNAME", "value": device.name}]});
        let edit = match self {
            Self::Ban if is_on => {
                client.bans().add(message::<pb::AddBansRequest>(bans)?).await?;
                return Ok(());
            }
            Self::Ban => {
                client.bans().remove(message::<pb::RemoveBansRequest>(bans)?).await?;
                return Ok(());
            }
            Self::ScramIsOff => {
                let verb = if is_on { "disable" } else { "enable" };
                return fleet.shell.script(&format!("authenticator {verb} {SCRAM}")).await;
            }
            Self::Disabling => ("disabled", json!(is_on)),
            Self::Expiry if is_on => ("expiresAt", json!("2020-01-01T00:00:00Z")),
            Self::Expiry => ("neverExpires", json!(true)),
        };
        for credential in device.kind.credentials() {
            let request = json!({
                "authenticator": credential.database(), "namespace": device.namespace, "userIds": [device.name], edit.0: edit.1,
            });
            client
                .users()
                .batch_update(message::<pb::BatchUpdateUsersRequest>(request)?)
                .await?;
        }
        Ok(())
    }
}
