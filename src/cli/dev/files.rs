//! The folders, ports and configuration files of the nodes, and `dev.json`.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::cli::cluster::secrets;
use crate::cli::terminal::output_file::OutputFile;

/// Name of the file for scripts while all nodes are ready. Scripts wait for it.
const READY: &str = "dev.json";
/// Name of that file at other times.
const NOT_READY: &str = "dev-starting.json";
/// Distance between the ports of two nodes.
const PORT_STEP: u16 = 10;

/// A node as `dev.json` describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DevNode {
    pub(super) id: u64,
    pub(super) pid: u32,
    /// Address of each listener, host:port.
    pub(super) grpc: String,
    pub(super) peer: String,
    pub(super) http: String,
    pub(super) adapters: String,
    #[serde(skip)]
    folder: PathBuf,
    /// Environment variables, which take precedence over the configuration file.
    #[serde(skip)]
    pub(super) variables: Vec<(String, String)>,
}

impl DevNode {
    /// Opens all ports except the peer port on this address.
    pub(super) fn listen_on(&mut self, ip: IpAddr) -> anyhow::Result<()> {
        for (section, address) in [
            ("API", &mut self.grpc),
            ("HTTP", &mut self.http),
            ("ADAPTERS", &mut self.adapters),
        ] {
            let listen = SocketAddr::new(ip, address.parse::<SocketAddr>()?.port()).to_string();
            if !ip.is_unspecified() {
                address.clone_from(&listen);
            }
            let variable = |key: &str| format!("PORTCULLIS__{section}__{key}");
            self.variables.push((variable("LISTEN"), listen));
            self.variables.push((variable("ALLOW_PLAIN_TEXT"), "true".to_owned()));
            if section != "ADAPTERS" {
                self.variables.push((variable("ADVERTISE"), address.clone()));
            }
        }
        Ok(())
    }

    pub(super) fn endpoint(&self) -> String {
        format!("http://{}", self.grpc)
    }

    /// The URL is empty if the configuration file, which the user may have changed, has no dashboard.
    pub(super) fn dashboard_url(&self) -> String {
        match crate::config::load(Some(&self.config_file())) {
            Ok(settings) if settings.http.listen.is_empty() || !settings.dashboard.enabled => String::new(),
            Ok(settings) if !settings.dashboard.url.is_empty() => settings.dashboard.public_url().to_owned(),
            Ok(settings) if settings.http.tls.is_enabled() => format!("https://{}", self.http),
            _ => format!("http://{}", self.http),
        }
    }

    pub(super) fn config_file(&self) -> PathBuf {
        self.folder.join("portcullis.toml")
    }

    pub(super) fn log_file(&self) -> PathBuf {
        self.folder.join("log")
    }
}

#[derive(Debug)]
pub(super) struct DevLayout {
    pub(super) folder: PathBuf,
    pub(super) nodes: Vec<DevNode>,
}

impl DevLayout {
    /// The first node listens on `base_port` and the three ports after it, the next one on ports that are 10 higher.
    pub(super) fn new(folder: &Path, nodes: u16, base_port: u16) -> anyhow::Result<Self> {
        let folder = std::path::absolute(folder).with_context(|| format!("cannot use `{}`", folder.display()))?;
        let last_port = u32::from(base_port) + u32::from(nodes.saturating_sub(1)) * u32::from(PORT_STEP) + 3;
        ensure!(
            last_port <= 65535,
            "the ports end at 65535. Choose a lower --base-port."
        );
        let node = |index| {
            let port = base_port + index * PORT_STEP;
            DevNode {
                id: u64::from(index) + 1,
                pid: 0,
                variables: Vec::new(),
                grpc: format!("127.0.0.1:{port}"),
                peer: format!("127.0.0.1:{}", port + 1),
                http: format!("127.0.0.1:{}", port + 2),
                adapters: format!("127.0.0.1:{}", port + 3),
                folder: folder.join(format!("node-{}", index + 1)),
            }
        };
        let nodes = (0..nodes).map(node).collect();
        Ok(Self { folder, nodes })
    }

    /// Fails if a port is in use. The nodes would fail, too, but only report it in their logs.
    pub(super) fn require_free_ports(&self) -> anyhow::Result<()> {
        for node in &self.nodes {
            for address in [&node.grpc, &node.peer, &node.http, &node.adapters] {
                if let Err(error) = TcpListener::bind(address) {
                    let id = node.id;
                    bail!("node {id} cannot listen on {address} ({error}). Choose another --base-port.");
                }
            }
        }
        Ok(())
    }

    /// Fails if the folder has a cluster of other nodes, because the cluster knows its nodes by their addresses.
    pub(super) fn require_same_nodes(&self, stored: &[DevNode]) -> anyhow::Result<()> {
        let addresses = |nodes: &[DevNode]| nodes.iter().map(|node| node.peer.clone()).collect::<Vec<_>>();
        if addresses(stored) != addresses(&self.nodes) {
            let base_port = stored.first().and_then(|node| node.grpc.rsplit_once(':'));
            bail!(
                "`{}` contains a cluster with other nodes. Start it with --nodes {} --base-port {}, or choose another --data-dir.",
                self.folder.display(),
                stored.len(),
                base_port.map_or("?", |(_, port)| port)
            );
        }
        Ok(())
    }

    /// Keeps existing secrets. Returns the API key of the first admin.
    pub(super) fn create_secrets(&self) -> anyhow::Result<String> {
        Ok(secrets::create(&self.folder.join("secrets"))?.to_string())
    }

    /// Writes the configuration files. `keep` keeps existing ones, which the user may have changed.
    pub(super) fn write(&self, keep: bool) -> anyhow::Result<()> {
        self.create_secrets()?;
        for node in &self.nodes {
            let file = node.config_file();
            fs::create_dir_all(&node.folder).with_context(|| format!("cannot create `{}`", node.folder.display()))?;
            if !keep || !file.exists() {
                fs::write(&file, self.config(node)?).with_context(|| format!("cannot write `{}`", file.display()))?;
            }
        }
        Ok(())
    }

    fn config(&self, node: &DevNode) -> anyhow::Result<String> {
        let data_dir = toml::Value::try_from(node.folder.join("data"))?;
        let secret_file = toml::Value::try_from(self.folder.join("secrets/cluster"))?;
        let first_key_file = toml::Value::try_from(self.folder.join("secrets/admin"))?;
        let initial_nodes = self
            .nodes
            .iter()
            .map(|node| format!("{} = \"{}\"\n", node.id, node.peer));
        let initial_nodes: String = initial_nodes.collect();
        let DevNode {
            id,
            grpc,
            peer,
            http,
            adapters,
            ..
        } = node;
        Ok(format!(
            "\
# Written by `portcullis dev`.
[node]
drain_ms = 0
id = {id}
data_dir = {data_dir}

[api]
listen = \"{grpc}\"

[peer]
listen = \"{peer}\"

[http]
listen = \"{http}\"

[adapters]
listen = \"{adapters}\"

[admin]
first_key_file = {first_key_file}

[cluster]
secret_file = {secret_file}

[cluster.initial_nodes]
{initial_nodes}"
        ))
    }
}

/// The nodes and keys of the cluster, for scripts and for the next start.
#[derive(Serialize, Deserialize)]
pub(super) struct DevState {
    pub(super) nodes: Vec<DevNode>,
    pub(super) admin_api_key: String,
    /// Creates the first dashboard account. Empty if there is an account.
    #[serde(default)]
    pub(super) setup_token: String,
    /// Address of the dashboard of the first node. Empty if it has none.
    #[serde(default)]
    pub(super) dashboard_url: String,
    pub(super) demo_password: String,
}

impl DevState {
    /// Reads the file of an earlier start, if there was one.
    pub(super) fn read(folder: &Path) -> anyhow::Result<Option<Self>> {
        for file in [READY, NOT_READY].map(|name| folder.join(name)) {
            match fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                text => {
                    let state = text.and_then(|text| Ok(serde_json::from_slice(&text)?));
                    return state.with_context(|| format!("cannot read `{}`", file.display()));
                }
            }
        }
        Ok(None)
    }

    /// Writes the file under its name for nodes that are not ready.
    pub(super) fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let mut file = OutputFile::create(&folder.join(NOT_READY))?;
        file.write(serde_json::to_string_pretty(self)?.as_bytes())?;
        file.finish()
    }

    /// Renames the file, if there is one.
    pub(super) fn set_ready(folder: &Path, is_ready: bool) -> anyhow::Result<()> {
        let (from, to) = if is_ready {
            (NOT_READY, READY)
        } else {
            (READY, NOT_READY)
        };
        match fs::rename(folder.join(from), folder.join(to)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot rename `{}`", folder.join(from).display()))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_two_nodes_are_ten_apart_and_end_at_65535() {
        let layout = DevLayout::new(Path::new("dev"), 3, 7600).unwrap();
        assert_eq!(layout.nodes[2].grpc, "127.0.0.1:7620");
        assert_eq!(layout.nodes[2].peer, "127.0.0.1:7621");
        assert!(layout.folder.is_absolute());
        assert!(DevLayout::new(Path::new("dev"), 3, 65520).is_err());
        assert!(DevLayout::new(Path::new("dev"), 1, 65532).is_ok());
    }

    #[test]
    fn a_configuration_file_is_valid_and_changes_in_it_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        let layout = DevLayout::new(folder.path(), 3, 7600).unwrap();
        layout.write(false).unwrap();
        let file = layout.nodes[1].config_file();
        let settings: crate::config::Settings = toml::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
        assert_eq!(settings.node.id, 2);
        assert_eq!(settings.node.data_dir, folder.path().join("node-2/data"));
        assert_eq!(settings.api.listen, "127.0.0.1:7610");
        assert_eq!(settings.cluster.initial_nodes["3"], "127.0.0.1:7621");
        fs::write(&file, "# changed").unwrap();
        layout.write(true).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "# changed");
    }

    #[test]
    fn a_port_in_use_is_reported_with_its_node() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let layout = DevLayout::new(Path::new("dev"), 1, port).unwrap();
        let error = layout.require_free_ports().unwrap_err().to_string();
        assert!(
            error.contains(&format!("node 1 cannot listen on 127.0.0.1:{port}")),
            "{error}"
        );
    }

    #[test]
    fn dev_json_exists_only_while_the_nodes_are_ready() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        assert!(DevState::read(folder).unwrap().is_none());
        DevState::set_ready(folder, false).unwrap();
        let state = DevState {
            nodes: vec![],
            admin_api_key: "pck_a_b".into(),
            setup_token: "pcs_c".into(),
            dashboard_url: String::new(),
            demo_password: "c".into(),
        };
        state.write(folder).unwrap();
        for is_ready in [false, true, false] {
            DevState::set_ready(folder, is_ready).unwrap();
            assert_eq!(folder.join(READY).exists(), is_ready);
            assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
            assert_eq!(DevState::read(folder).unwrap().unwrap().admin_api_key, "pck_a_b");
        }
    }
}
