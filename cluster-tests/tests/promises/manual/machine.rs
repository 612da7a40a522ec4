//! What the reader of a page has: a built clone, a running `dev`, and the servers that the page names.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::conformance::Server as _;
use cluster_tests::manual::{Page, Terminal, in_repository};
use cluster_tests::ports::PortBlock;
use cluster_tests::servers::{Launch, OpenLdap, PostgreSql, Redis, ServerProcess, find, find_conda, openldap, redis};
use cluster_tests::{node_binary, wait_for};
use tempfile::TempDir;
use tokio::net::TcpStream;

/// A page with this comment gets three nodes. The others get one, which is cheaper.
const THREE_NODES: &str = "<!--three-nodes-->";
/// A page with this comment starts its nodes by itself.
const NO_DEV: &str = "<!--no-dev-->";
const DEV_PORT: u16 = 7600;
const DEV_PORT_COUNT: u16 = 30;
/// The ports of the brokers and services that pages start.
const SERVICE_PORTS: [u16; 5] = [1883, 1884, 8883, 8000, 8080];
const SHOWN_FOLDER: &str = "/home/you/portcullis";
pub(super) const INSTALLED_PLUGIN: &str = "/usr/local/lib/mosquitto/portcullis.so";

/// On a busy machine, a debug build can take longer than the plugin and the nodes wait by default.
const PATIENT_PLUGIN: &str = "\nplugin_opt_timeout_ms 10000\nplugin_opt_login_ms_per_second 1000\nplugin_opt_url ";
const PATIENT_NODES: [(&str, &str); 6] = [
    ("PORTCULLIS__RAFT__HEARTBEAT_MS", "500"),
    ("PORTCULLIS__RAFT__ELECTION_MIN_MS", "2000"),
    ("PORTCULLIS__RAFT__ELECTION_MAX_MS", "3000"),
    ("PORTCULLIS__CLUSTER__WRITE_TIMEOUT_MS", "30000"),
    ("PORTCULLIS__API__DEFAULT_TIMEOUT_MS", "30000"),
    ("PORTCULLIS__ADAPTERS__TIMEOUT_MS", "10000"),
];

pub(super) struct Machine {
    dev: Option<ServerProcess>,
    postgresql: Option<PostgreSql>,
    redis: Option<Redis>,
    ldap: Option<OpenLdap>,
    /// The real port for each port of the manual.
    ports: BTreeMap<u16, u16>,
    variables: BTreeMap<String, String>,
    folder: TempDir,
    _block: PortBlock,
}

impl Machine {
    /// `plugin_folder` keeps the build of the Mosquitto plugin from page to page.
    pub(super) async fn start(page: &Page, commands: &str, plugin_folder: &Path) -> Result<Self> {
        let block = PortBlock::reserve()?;
        let shown_ports = (DEV_PORT..DEV_PORT + DEV_PORT_COUNT).chain(SERVICE_PORTS);
        let mut machine = Self {
            dev: None,
            postgresql: None,
            redis: None,
            ldap: None,
            ports: shown_ports.zip(block.first()..).collect(),
            variables: BTreeMap::new(),
            folder: readable_folder()?,
            _block: block,
        };
        machine.install(plugin_folder)?;
        if commands.contains("grpcurl ") {
            symlink(
                find_conda("grpcurl", "grpcurl")?,
                machine.folder.path().join("target/debug/grpcurl"),
            )?;
        }
        if commands.contains("examples/python") {
            machine.install_python()?;
        }
        if !page.markdown.contains(NO_DEV) {
            let nodes = if page.markdown.contains(THREE_NODES) { 3 } else { 1 };
            machine.start_dev(nodes).await?;
        }
        machine.start_databases(page, commands).await?;
        Ok(machine)
    }

    fn set(&mut self, variable: &str, value: impl ToString) {
        self.variables.insert(variable.to_owned(), value.to_string());
    }

    fn install(&mut self, plugin_folder: &Path) -> Result<()> {
        let home = self.folder.path().to_owned();
        for subfolder in ["target/debug", "deploy", ".config"] {
            fs::create_dir_all(home.join(subfolder))?;
        }
        symlink(node_binary!(), home.join("target/debug/portcullis"))?;
        symlink(plugin_folder, home.join("deploy/mosquitto"))?;
        // No program may reach its default port, where the developer's own server can listen.
        for client in ["mosquitto_pub", "mosquitto_sub"] {
            fs::write(home.join(".config").join(client), self.real_command("-p 1883\n"))?;
        }
        self.set("PORTCULLIS_ENDPOINT", self.real_command("http://127.0.0.1:7600"));
        self.set("PGHOST", home.display());
        let path = std::env::var("PATH")?;
        self.set("PATH", format!("{}/target/debug:{path}:/usr/sbin", home.display()));
        self.set("HOME", home.display());
        self.set("CFLAGS", "-O0");
        self.set("REPOSITORY", in_repository("").display());
        for (variable, value) in PATIENT_NODES {
            self.set(variable, value);
        }
        Ok(())
    }

    /// The example is a copy, because the page generates code beside it.
    fn install_python(&mut self) -> Result<()> {
        let home = self.folder.path();
        symlink(in_repository("proto"), home.join("proto"))?;
        let example = home.join("examples/python");
        fs::create_dir_all(&example)?;
        for entry in fs::read_dir(in_repository("examples/python"))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                fs::copy(entry.path(), example.join(entry.file_name()))?;
            }
        }
        let path = format!(
            "{}:{}",
            in_repository("target/tests-python/bin").display(),
            self.variables["PATH"]
        );
        self.set("PATH", path);
        Ok(())
    }

    async fn start_dev(&mut self, nodes: u16) -> Result<()> {
        let endpoints: Vec<_> = (0..nodes)
            .map(|index| format!("http://127.0.0.1:{}", DEV_PORT + 10 * index))
            .collect();
        self.set("PORTCULLIS_ENDPOINT", self.real_command(&endpoints.join(",")));
        let mut arguments = vec!["--ignore-environment".to_owned()];
        arguments.extend(self.variables.iter().map(|(name, value)| format!("{name}={value}")));
        let command = self.real_command(&format!("portcullis dev --nodes {nodes} --base-port {DEV_PORT}"));
        arguments.extend(command.split(' ').map(str::to_owned));
        let launch = Launch {
            name: "`dev`",
            program: find("env", "coreutils")?,
            arguments,
            folder: self.folder.path().into(),
            user: "root",
        };
        let state = self.folder.path().join("portcullis-dev/dev.json");
        let is_ready = async || {
            ensure!(state.exists(), "dev.json is missing");
            Ok(())
        };
        self.dev = Some(ServerProcess::start(launch, is_ready).await?);
        Ok(())
    }

    async fn start_databases(&mut self, page: &Page, commands: &str) -> Result<()> {
        if commands.contains(":5432") {
            let server = PostgreSql::start().await?;
            // The page creates its own table and role.
            server.execute("DROP TABLE users; DROP ROLE portcullis").await?;
            self.ports.insert(5432, server.address().port());
            self.set("PGHOST", server.address().ip());
            self.set("PGPORT", server.address().port());
            self.set("PGUSER", "postgres");
            self.postgresql = Some(server);
        }
        if commands.contains(":6379") || commands.contains("redis-cli ") {
            let server = Redis::start().await?;
            server.command::<()>(&["ACL", "DELUSER", redis::USER]).await?;
            self.ports.insert(6379, server.plain.port());
            self.set("REDISCLI_AUTH", redis::ADMIN);
            self.redis = Some(server);
        }
        if commands.contains(":389") {
            let blocks = page.blocks.iter().filter(|block| block.language == "ldif");
            let entries: String = blocks.map(|block| in_test_directory(&block.text) + "\n").collect();
            let server = OpenLdap::start(&entries, None).await?;
            self.ports.insert(389, server.address().port());
            self.ldap = Some(server);
        }
        Ok(())
    }

    pub(super) async fn open_terminal(&self) -> Result<Terminal> {
        Terminal::open(self.folder.path(), &self.variables).await
    }

    /// A command of the manual, with the ports and paths of this machine.
    pub(super) fn real_command(&self, command: &str) -> String {
        let mut real = String::new();
        for piece in pieces(&command.replace("redis-cli ", "redis-cli -p 6379 ")) {
            match piece.parse().ok().and_then(|port| self.ports.get(&port)) {
                Some(port) => real += &port.to_string(),
                None => real += piece,
            }
        }
        if self.ldap.is_some() {
            real = in_test_directory(&real);
        }
        let plugin = self.folder.path().join("deploy/mosquitto/portcullis.so");
        real.replace(INSTALLED_PLUGIN, &plugin.to_string_lossy())
            .replace("\nplugin_opt_url ", PATIENT_PLUGIN)
    }

    /// Real output, with the ports and paths of the manual.
    pub(super) fn shown_output(&self, output: &str) -> String {
        let mut text = output.replace(&*self.folder.path().to_string_lossy(), SHOWN_FOLDER);
        for (shown, real) in &self.ports {
            for before in ["127.0.0.1:", "localhost:", "port "] {
                text = text.replace(&format!("{before}{real}"), &format!("{before}{shown}"));
            }
        }
        text.replace("dc=test", "dc=example,dc=com")
    }

    /// Waits until a server listens on each of [`SERVICE_PORTS`] that these commands name.
    pub(super) async fn wait_for_services(&self, commands: &str) -> Result<()> {
        let numbers = pieces(commands).into_iter().filter_map(|piece| piece.parse().ok());
        for port in numbers.filter(|number| SERVICE_PORTS.contains(number)) {
            let address = self.real_command(&format!("127.0.0.1:{port}"));
            let listens = async || Ok(Some(TcpStream::connect(&address).await?));
            wait_for(&format!("a server on port {port}"), listens).await?;
        }
        Ok(())
    }
}

/// A copy of the plugin's source.
pub(super) fn plugin_folder() -> Result<TempDir> {
    let folder = readable_folder()?;
    for entry in fs::read_dir(in_repository("deploy/mosquitto"))? {
        let entry = entry?;
        if entry.file_name() != "portcullis.so" {
            fs::copy(entry.path(), folder.path().join(entry.file_name()))?;
        }
    }
    Ok(folder)
}

/// Mosquitto changes to its own user if root starts it.
fn readable_folder() -> Result<TempDir> {
    let permissions = fs::Permissions::from_mode(0o755);
    Ok(tempfile::Builder::new().permissions(permissions).tempdir()?)
}

fn in_test_directory(text: &str) -> String {
    text.replace("dc=example,dc=com", "dc=test")
        .replace("secret-reader", openldap::READER_PASSWORD)
}

/// Splits a text into words and the single characters between them.
fn pieces(text: &str) -> Vec<&str> {
    let mut pieces = Vec::new();
    let mut start = 0;
    for (index, separator) in text.match_indices(|letter: char| !letter.is_alphanumeric() && letter != '-') {
        pieces.extend([&text[start..index], separator]);
        start = index + separator.len();
    }
    pieces.push(&text[start..]);
    pieces
}
