//! The servers of the fleet test.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::calls::{
    SCRAM, create_authenticator, create_scram_with_user, create_user, create_user_of, set_algorithm,
};
use cluster_tests::conformance::{Server as _, User, merge};
use cluster_tests::proxy::Proxy;
use cluster_tests::servers::postgresql::PostgreSql;
use cluster_tests::servers::{Mosquitto, Nginx, find};
use cluster_tests::{Options, node_binary};
use portcullis::wire::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::changes::Operator;
use super::commuters;
use super::members::{LoginKind, PASSWORD, RightsOrigin, SERVICES, SUPERUSER, identities};
use super::receipts::RETURNER;
use super::settings::Settings;
use crate::adapters::fleets::plugin_lines_for;
use crate::adapters::setup::AdapterTest;
use crate::adapters::transports::TlsListener;
use crate::command_line::shell::Shell;

/// How long the nodes keep the answer of a source. It is short, so that the faults outlast it.
pub(super) const SOURCE_TTL: Duration = Duration::from_secs(10);
const BROKER_LINES: &str = "persistence true\nmax_queued_messages 0\n";

/// What decides in the broker.
pub(super) enum Access {
    Plugin,
    /// Another build of the plugin.
    PluginAt(PathBuf),
    OwnFiles,
}

/// The names to which the HTTP source denies all topics.
pub(super) type DeniedNames = Arc<Mutex<BTreeSet<String>>>;

/// Portcullis with its backends. The database and the HTTP service each have users and rules.
pub(super) struct Service {
    pub(super) test: AdapterTest,
    pub(super) database: PostgreSql,
    pub(super) http_users: AuthServer,
    pub(super) http_rules: AuthServer,
    pub(super) tls: TlsListener,
    /// The network links from the broker to the nodes.
    pub(super) links: Vec<Proxy>,
    pub(super) load_balancer: Option<Nginx>,
    denied: DeniedNames,
}

pub(super) struct Site {
    pub(super) broker: Mosquitto,
    /// The control has none.
    pub(super) service: Option<Service>,
    _files: TempDir,
}

impl Site {
    pub(super) async fn start(access: Access, settings: &Settings) -> Result<Self> {
        let files = tempfile::tempdir()?;
        if matches!(access, Access::OwnFiles) {
            let broker = Mosquitto::start(&own_files(&files)?).await?;
            return Ok(Self {
                broker,
                service: None,
                _files: files,
            });
        }
        let mut service = Service::start(settings).await?;
        let mut nodes: Vec<_> = service.links.iter().map(Proxy::address).collect();
        if settings.has_load_balancer {
            let address = service.test.ports.take()?;
            service.load_balancer = Some(Nginx::balance(address, &nodes).await?);
            nodes = vec![address];
        }
        let plugin = plugin_lines_for(&service.test, &nodes)?;
        let lines = [BROKER_LINES, &plugin, &settings.plugin_lines(), &service.tls.lines].concat();
        if let Access::PluginAt(plugin) = access {
            std::fs::copy(plugin, service.test.folder.path().join("portcullis.so"))?;
        }
        Ok(Self {
            broker: Mosquitto::start(&lines).await?,
            service: Some(service),
            _files: files,
        })
    }

    pub(super) async fn operator(&self) -> Result<Option<Operator>> {
        let Some(service) = &self.service else {
            return Ok(None);
        };
        let cluster = &service.test.cluster;
        let shells = cluster.ids().into_iter().map(|id| Shell::new(cluster, id));
        Ok(Some(Operator {
            shells: shells.collect::<Result<_>>()?,
            denied: Arc::clone(&service.denied),
            restore: tokio::sync::RwLock::default(),
        }))
    }

    /// Fails if the broker has crashed, or a node has panicked.
    pub(super) async fn stop(self, has_passed: bool) -> Result<()> {
        if !has_passed {
            println!("{}", self.broker.log());
        }
        self.broker.stop().await?;
        self.service.map_or(Ok(()), |service| service.test.passed())
    }
}

impl Service {
    async fn start(settings: &Settings) -> Result<Self> {
        let mut test = AdapterTest::start_with(Options::new(node_binary!(), 3)).await?;
        let denied = DeniedNames::default();
        let names = Arc::clone(&denied);
        let mut links = Vec::new();
        for id in test.cluster.ids() {
            links.push(Proxy::open(test.cluster.node(id)?.adapters).await?);
        }
        let service = Self {
            links,
            load_balancer: None,
            tls: TlsListener::prepare(&mut test, "")?,
            test,
            database: PostgreSql::start().await?,
            http_users: AuthServer::start(check_password).await?,
            http_rules: AuthServer::start(move |request| rights_in_service(request, &names)).await?,
            denied,
        };
        let client = service.test.cluster.client(1).await?;
        create_scram_with_user(&client, "unused", PASSWORD).await?;
        create_user(&client, RETURNER, PASSWORD).await?;
        service.add_users(&client).await?;
        add_built_in_users(&client, settings).await?;
        let shell = Shell::new(&service.test.cluster, 1)?;
        shell.text(&settings.cluster_command()).await?;
        shell.text(&format!("user update {SUPERUSER} --superuser true")).await?;
        service.add_authenticators(&client).await?;
        service.add_sources(&client, settings.keeps_old_answers).await?;
        service.test.cluster.agree().await?;
        Ok(service)
    }

    async fn add_users(&self, client: &Client) -> Result<()> {
        let mut rows = "CREATE TABLE acl (username TEXT, permission TEXT, action TEXT, topic TEXT); \
                        GRANT SELECT ON acl TO portcullis;"
            .to_owned();
        for identity in identities() {
            let name = &identity.name;
            match identity.login {
                LoginKind::Scram => drop(create_user_of(client, "", SCRAM, name, PASSWORD).await?),
                LoginKind::Sql => self.database.put(&User::new(name, PASSWORD)).await?,
                LoginKind::BuiltIn | LoginKind::Token | LoginKind::Certificate | LoginKind::Http => {}
            }
            if identity.rights == RightsOrigin::SqlSource {
                let topic = if SERVICES.contains(&name.as_str()) {
                    "#"
                } else {
                    "+/${username}"
                };
                write!(rows, "INSERT INTO acl VALUES ('{name}', 'allow', 'all', '{topic}');")?;
            }
        }
        self.database.execute(&rows).await
    }

    async fn add_authenticators(&self, client: &Client) -> Result<()> {
        let mut sql = self.database.settings();
        merge(&mut sql, json!({"password_hash_algorithm": {"name": "plain"}}));
        let body = json!({"username": "${username}", "password": "${password}"});
        let http = json!({"method": "post", "url": self.http_users.url(), "body": body});
        for (backend, kind, settings) in [("postgresql", "sql", sql), ("http", "http", http)] {
            let authenticator = json!({
                "id": format!("{kind}-users"), "mechanism": "password_based", "backend": backend,
                "precondition": format!("regex_match(username, '-{kind}-')"), "settings": settings,
            });
            create_authenticator(client, authenticator).await?;
        }
        let settings = json!({"cacertfile": self.tls.authority.certificate, "require_user": false});
        create_authenticator(client, json!({"mechanism": "certificate", "settings": settings})).await?;
        Ok(())
    }

    async fn add_sources(&self, client: &Client, keeps_old_answers: bool) -> Result<()> {
        let mut sql = self.database.settings();
        sql["query"] = json!("SELECT permission, action, topic FROM acl WHERE username = ${username}");
        let http = json!({"method": "post", "url": self.http_rules.url(), "body": {"username": "${username}"}});
        for (backend, mut settings) in [("postgresql", sql), ("http", http)] {
            if keeps_old_answers {
                settings["max_stale"] = json!("1h");
            }
            settings["cache"] = json!({"ttl": format!("{}s", SOURCE_TTL.as_secs())});
            create_authenticator(
                client,
                json!({"mechanism": "rules", "backend": backend, "settings": settings}),
            )
            .await?;
        }
        cluster_tests::calls::set_rules(client, "", &["allow all +/${username}"]).await
    }
}

async fn add_built_in_users(client: &Client, settings: &Settings) -> Result<()> {
    let members = identities().into_iter().filter(|one| one.login == LoginKind::BuiltIn);
    let names: Vec<_> = members.map(|one| one.name).chain(commuters::names()).collect();
    for name in names.iter().step_by(2) {
        create_user(client, name, PASSWORD).await?;
    }
    if settings.has_slow_hashes {
        set_algorithm(client, json!({"name": "argon2id"})).await?;
    }
    for name in names.iter().skip(1).step_by(2) {
        create_user(client, name, PASSWORD).await?;
    }
    Ok(())
}

fn field(request: &Request, name: &str) -> String {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    body[name].as_str().unwrap_or_default().to_owned()
}

fn check_password(request: &Request) -> Reply {
    let result = if field(request, "password") == PASSWORD {
        "allow"
    } else {
        "deny"
    };
    Reply::json(json!({"result": result}))
}

fn rights_in_service(request: &Request, denied: &DeniedNames) -> Reply {
    let name = field(request, "username");
    let result = if denied.lock().is_ok_and(|denied| denied.contains(&name)) {
        "deny"
    } else if name.starts_with("h-") {
        "allow"
    } else {
        "ignore"
    };
    Reply::json(json!({"result": result}))
}

/// Writes a `password_file` and an `acl_file` for the same fleet, and returns their lines.
fn own_files(folder: &TempDir) -> Result<String> {
    let passwords = folder.path().join("passwords");
    let acl = folder.path().join("acl");
    let lines: Vec<_> = identities()
        .iter()
        .map(|one| format!("{}:{PASSWORD}\n", one.name))
        .collect();
    std::fs::write(&passwords, lines.concat())?;
    let hashed = Command::new(find("mosquitto_passwd", "mosquitto")?)
        .arg("-U")
        .arg(&passwords)
        .status()?;
    ensure!(hashed.success(), "mosquitto_passwd has failed");
    let of_services = SERVICES.map(|name| format!("user {name}\ntopic readwrite #\n"));
    std::fs::write(&acl, format!("pattern readwrite +/%u\n{}", of_services.concat()))?;
    Ok(format!(
        "{BROKER_LINES}password_file {}\nacl_file {}\n",
        passwords.display(),
        acl.display()
    ))
}
