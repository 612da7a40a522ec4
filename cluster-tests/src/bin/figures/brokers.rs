//! Two Mosquitto brokers with the same users and rights: one has our plugin, and the other has its own files.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_operator, import, message, set_rules};
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::{Cluster, Options};
use portcullis::wire::pb::v1;
use serde_json::json;

use crate::node_program;

/// The user who reads the topics of all devices, and writes the news.
pub(crate) const SERVICE: &str = "service";

const DEVICE_RULES: [&str; 2] = ["allow all devices/${username}/#", "allow subscribe news/#"];
const ACL_FILE: &str = "\
pattern readwrite devices/%u/#
pattern read news/#
user service
topic read devices/#
topic write news/#
";
/// With these lines, a broker neither drops nor delays a message.
const COMMON_LINES: &str = "max_queued_messages 0\nset_tcp_nodelay true";

pub(crate) struct Brokers {
    pub(crate) with_plugin: Mosquitto,
    pub(crate) with_files: Mosquitto,
    pub(crate) cluster: Cluster,
}

/// The name of a device is also its password and its client ID.
pub(crate) fn device_name(device: u64) -> String {
    format!("device-{device}")
}

impl Brokers {
    pub(crate) async fn start(devices: u64) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let acl = folder.path().join("acl");
        fs::write(&acl, ACL_FILE)?;
        let passwords = folder.path().join("passwords");
        let names = (0..devices).map(device_name).chain([SERVICE.to_owned()]);
        let lines: String = names.map(|name| format!("{name}:{name}\n")).collect();
        fs::write(&passwords, lines)?;
        let hashed = Command::new(find("mosquitto_passwd", "mosquitto")?)
            .arg("-U")
            .arg(&passwords)
            .output()?;
        ensure!(hashed.status.success(), "{hashed:?}");

        let cluster = Options::as_shipped(node_program::path()?, 1).start().await?;
        let client = cluster.patient_client(1).await?;
        let done = import(&client, v1::ImportUsersHeader::default(), fs::read(&passwords)?.into()).await?;
        ensure!(done.created == devices + 1, "{done:?}");
        set_rules(&client, "", &DEVICE_RULES).await?;
        client.users().update(rules_of_service()?).await?;
        let key = create_operator(&client, "broker", v1::Role::Client).await?.api_key;

        let plugin = Mosquitto::build_plugin(folder.path())?;
        let plugin_lines = format!(
            "{COMMON_LINES}\nplugin {}\nplugin_opt_url http://{}\nplugin_opt_api_key {key}",
            plugin.display(),
            cluster.node(1)?.adapters
        );
        let file_lines = format!(
            "{COMMON_LINES}\npassword_file {}\nacl_file {}",
            passwords.display(),
            acl.display()
        );
        Ok(Self {
            with_plugin: Mosquitto::start(&plugin_lines).await?,
            with_files: Mosquitto::start(&file_lines).await?,
            cluster,
        })
    }
}

fn rules_of_service() -> Result<v1::UpdateUserRequest> {
    let acl = json!([
        {"permission": "allow", "action": "subscribe", "topic": "devices/#"},
        {"permission": "allow", "action": "publish", "topic": "news/#"},
    ]);
    message(json!({"user": {"userId": SERVICE, "acl": acl}, "updateMask": {"paths": ["acl"]}}))
}
