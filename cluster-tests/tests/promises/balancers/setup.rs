//! Three nodes with TLS behind one load balancer. As in the manual, all have the same ports, at addresses of their own.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::browser::PASSWORD;
use cluster_tests::calls::ensure_account;
use cluster_tests::manual::{Page, in_repository};
use cluster_tests::servers::{Launch, ServerProcess, find};
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use portcullis::wire::pb::v1::login_client::LoginClient;
use portcullis::wire::{Client, Connection};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

const PAGE: &str = "docs/load-balancer.md";
const SHARED_NAME: &str = "auth.example.com";
const BALANCER: IpAddr = address(10);
pub(super) const CLIENT: IpAddr = address(20);
pub(super) const OTHER_CLIENT: IpAddr = address(21);

/// The loopback address that stands for `10.0.0.HOST`.
const fn address(host: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(127, 10, 0, host))
}

/// The addresses of so many brokers that each node gets some.
pub(super) fn brokers() -> impl Iterator<Item = IpAddr> {
    (100..140).map(address)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    HaProxy,
    Envoy,
    Nginx,
}

pub(super) struct Setup {
    pub cluster: Cluster,
    pub program: Program,
    balancer: ServerProcess,
    folder: TempDir,
}

impl Setup {
    pub(super) async fn start(program: Program) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let cluster = start_nodes(folder.path()).await?;
        write_configuration(program, &cluster, folder.path(), None)?;
        let (path, arguments) = command_of(program)?;
        let launch = Launch {
            name: "the load balancer",
            program: path,
            arguments: arguments.split(' ').map(str::to_owned).collect(),
            folder: folder.path().into(),
            user: "root",
        };
        let grpc = SocketAddr::new(BALANCER, cluster.node(1)?.api.port());
        let balancer = ServerProcess::start(launch, async || Ok(TcpStream::connect(grpc).await.map(drop)?)).await?;
        Ok(Self {
            cluster,
            program,
            balancer,
            folder,
        })
    }

    /// Marks one node or none as `down` in nginx, and waits until its old workers accept no more. The other programs need no such step.
    pub(super) async fn take_out_by_hand(&self, node: Option<u64>) -> Result<()> {
        if self.program != Program::Nginx {
            return Ok(());
        }
        let reloads = || self.balancer.output().matches("exiting").count();
        let before = reloads();
        write_configuration(self.program, &self.cluster, self.folder.path(), node)?;
        kill_process(Pid::from_raw(self.balancer.pid()?).context("no process")?, Signal::HUP)?;
        wait_for("the end of the old worker", async || {
            Ok((reloads() > before).then_some(()))
        })
        .await
    }

    fn url(&self, port_of_node: fn(&cluster_tests::process::Node) -> SocketAddr, path: &str) -> String {
        let port = port_of_node(self.cluster.node(1).unwrap()).port();
        format!("https://{BALANCER}:{port}{path}")
    }

    pub(super) fn grpc_url(&self) -> String {
        self.url(|node| node.api, "")
    }

    pub(super) fn http_url(&self, path: &str) -> String {
        self.url(|node| node.http, path)
    }

    pub(super) fn adapters_url(&self, path: &str) -> String {
        self.url(|node| node.adapters, path)
    }

    /// The client of the command line, which knows only the load balancer.
    pub(super) async fn client(&self) -> Result<Client> {
        let connection = Connection {
            endpoints: vec![self.grpc_url()],
            timeout: Duration::from_secs(120),
            ..self.cluster.connection(1)?
        };
        Ok(Client::connect(&connection).await?)
    }

    /// Runs a command through the load balancer. It must succeed.
    pub(super) async fn command(&self, line: &str) -> Result<String> {
        let url = self.grpc_url();
        let ca = self.cluster.ca_file().display().to_string();
        let arguments: Vec<_> = ["--endpoint", &url, "--ca", &ca]
            .into_iter()
            .chain(line.split(' '))
            .collect();
        let output =
            crate::command_line::cli::run(&arguments, &[("PORTCULLIS_API_KEY", self.cluster.api_key())], "").await?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// A client that never retries.
    pub(super) async fn grpc_from(&self, client: IpAddr) -> Result<LoginClient<Channel>> {
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(fs::read(self.cluster.ca_file())?));
        let endpoint = Endpoint::from_shared(self.grpc_url())?.tls_config(tls)?;
        Ok(LoginClient::new(endpoint.local_address(Some(client)).connect().await?))
    }

    pub(super) fn http_from(&self, client: IpAddr) -> Result<reqwest::Client> {
        let ca = reqwest::Certificate::from_pem(&fs::read(self.cluster.ca_file())?)?;
        let builder = reqwest::Client::builder().no_proxy().tls_certs_only([ca]);
        let builder = builder.redirect(reqwest::redirect::Policy::none()).timeout(TIMEOUT);
        Ok(builder.local_address(client).build()?)
    }

    /// Signs in to the dashboard, and returns the cookie.
    pub(super) async fn session(&self) -> Result<String> {
        ensure_account(&self.cluster.client(1).await?, "vera", Role::Viewer, PASSWORD).await?;
        self.cluster.agree().await?;
        let form = reqwest::Url::parse_with_params("http://form", [("username", "vera"), ("password", PASSWORD)])?;
        let request = self.http_from(CLIENT)?.post(self.http_url("/login"));
        let response = request
            .header("sec-fetch-site", "same-origin")
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.query().unwrap_or_default().to_owned())
            .send()
            .await?;
        ensure!(response.status() == 303, "{response:?}");
        let cookies = response.headers().get_all("set-cookie").iter();
        let cookies: Vec<_> = cookies
            .filter_map(|cookie| cookie.to_str().ok()?.split(';').next())
            .collect();
        Ok(cookies.join("; "))
    }

    pub(super) async fn metrics_of(&self, node: u64) -> Result<String> {
        let url = format!("https://{}/metrics", self.cluster.node(node)?.http);
        Ok(self.http_from(CLIENT)?.get(url).send().await?.text().await?)
    }
}

/// Writes the certificates into `folder`.
async fn start_nodes(folder: &Path) -> Result<Cluster> {
    let authority = Authority::new("load balancers")?;
    let addresses = [1, 2, 3].map(|host| address(host).to_string());
    let of_nodes = authority.server(&[SHARED_NAME, &addresses[0], &addresses[1], &addresses[2]])?;
    let (cert, key) = of_nodes.write(folder, "node")?;
    let own = authority.server(&[SHARED_NAME, &BALANCER.to_string()])?;
    fs::write(folder.join("auth.pem"), &own.certificate)?;
    fs::write(folder.join("auth.key"), &own.key)?;
    fs::write(folder.join("haproxy.pem"), [own.certificate, own.key].concat())?;
    fs::write(folder.join("ca.pem"), &authority.certificate)?;

    // A connection to another loopback address comes from 127.0.0.1.
    let settings = Page::read(PAGE)?.code("Prepare the nodes", "toml");
    let settings: toml::Table = settings.replace("10.0.0.10", "127.0.0.1").parse()?;
    let mut options = Options::as_shipped(node_binary!(), 3).with_proxies().with_api_tls();
    for port in ["api", "http"] {
        options = options.set(port, "trusted_proxies", settings[port]["trusted_proxies"].clone());
    }
    let mut cluster = options.prepare().await?;
    fs::write(cluster.ca_file(), &authority.certificate)?;

    let first = cluster.node(1)?;
    let ports = [first.api, first.http, first.adapters].map(|address| address.port());
    for id in cluster.ids() {
        let node = cluster.node_mut(id)?;
        let listeners = ports.map(|port| SocketAddr::new(address(id as u8), port));
        [node.api, node.http, node.adapters] = listeners;
        for (section, listener) in ["API", "HTTP", "ADAPTERS"].into_iter().zip(listeners) {
            node.set_environment(
                &format!("PORTCULLIS__{section}__LISTEN"),
                Path::new(&listener.to_string()),
            );
            node.set_environment(&format!("PORTCULLIS__{section}__TLS__CERT"), &cert);
            node.set_environment(&format!("PORTCULLIS__{section}__TLS__KEY"), &key);
        }
    }
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    cluster.create_built_in().await?;
    Ok(cluster)
}

fn command_of(program: Program) -> Result<(PathBuf, &'static str)> {
    Ok(match program {
        Program::HaProxy => (find("haproxy", "haproxy")?, "-db -n 2000 -f balancer.conf"),
        Program::Nginx => (find("nginx", "nginx")?, "-p . -c balancer.conf"),
        Program::Envoy => {
            cluster_tests::needs::require_listed("python3-venv")?;
            let envoy = in_repository("target/tests-python/bin/envoy");
            (envoy, "-c balancer.yaml --disable-hot-restart --concurrency 1")
        }
    })
}

/// Writes the configuration of the manual, with the addresses, ports and files of this test.
fn write_configuration(program: Program, cluster: &Cluster, folder: &Path, down: Option<u64>) -> Result<()> {
    let page = Page::read(PAGE)?;
    let (file, mut text) = match program {
        Program::HaProxy => ("balancer.conf", page.code("HAProxy", "haproxy")),
        Program::Envoy => ("balancer.yaml", page.code("Envoy", "yaml")),
        Program::Nginx => ("balancer.conf", whole_nginx_file(&page.code("nginx", "nginx"))),
    };
    let node = cluster.node(1)?;
    for (shown, real) in [(7600, node.api), (7602, node.http), (7603, node.adapters)] {
        if let Some(id) = down {
            text = text.replace(&format!(".{id}:{shown};"), &format!(".{id}:{shown} down;"));
        }
        let shown = regex::Regex::new(&format!(r"\b{shown}\b"))?;
        text = shown.replace_all(&text, real.port().to_string()).into_owned();
    }
    let text = text.replace("10.0.0.", "127.10.0.");
    let text = text.replace("/etc/portcullis", &folder.to_string_lossy());
    Ok(fs::write(folder.join(file), text)?)
}

fn whole_nginx_file(lines: &str) -> String {
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path temp;"));
    let process = "daemon off; user root; pid pid; error_log stderr notice; events { worker_connections 768; }";
    format!("{process} http {{ access_log off; {} {lines} }}", temporary.concat())
}
