//! MongoDB with a collection of users: one server, or a replica set.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::Result;
use mongodb::bson::{self, Bson, Document, doc};
use mongodb::options::{ClientOptions, Credential, Tls, TlsOptions, WriteConcern};
use mongodb::{Client, Collection};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Launch, ServerProcess, find_conda};
use crate::authority::Authority;
use crate::conformance::{Server, User};
use crate::ports::PortBlock;
use crate::wait::wait_for;

/// Database user of the authenticator.
pub const USER: &str = "portcullis";
/// Contains characters that must be escaped in URLs and prepared with SASLprep.
pub const PASSWORD: &str = "p@ss wörd/%";
/// Name of the replica set.
pub const REPLICA_SET: &str = "logins";
const ROOT: &str = "root";
const DATABASE: &str = "mqtt";
const COLLECTION: &str = "users";

/// A running server.
#[derive(Debug)]
pub struct Mongo {
    program: ServerProcess,
    address: SocketAddr,
    /// For connections without credentials.
    options: ClientOptions,
    /// Authority of its certificate, with TLS.
    pub authority: Authority,
    _folder: TempDir,
    _ports: PortBlock,
}

impl Mongo {
    /// Starts without TLS.
    pub async fn start() -> Result<Self> {
        let server = Self::launch(&[]).await?;
        server.create_users().await?;
        Ok(server)
    }

    /// Starts with TLS only.
    pub async fn start_encrypted() -> Result<Self> {
        let tls = [
            "--tlsMode=requireTLS",
            "--tlsCertificateKeyFile=server.pem",
            "--tlsCAFile=authority.pem",
            "--tlsAllowConnectionsWithoutCertificates",
        ];
        let server = Self::launch(&tls).await?;
        server.create_users().await?;
        Ok(server)
    }

    /// Starts a replica set of three servers. The first one is the primary.
    pub async fn start_replica_set() -> Result<[Self; 3]> {
        let arguments = ["--replSet", REPLICA_SET, "--keyFile=replica-set.key"];
        let launch = || Self::launch(&arguments);
        let servers = <[Self; 3]>::from(tokio::try_join!(launch(), launch(), launch())?);
        let members = servers.iter().zip(0..).map(|(server, id)| {
            doc! {"_id": id, "host": server.address.to_string(), "priority": if id == 0 { 2 } else { 1 }}
        });
        let config = doc! {
            "_id": REPLICA_SET,
            "members": members.collect::<Vec<_>>(),
            "settings": {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500},
        };
        let [primary, ..] = &servers;
        run(&primary.options, doc! {"replSetInitiate": config}).await?;
        wait_for("the first server to be the primary", async || {
            let hello = run(&primary.options, doc! {"hello": 1}).await?;
            Ok(hello.get_bool("isWritablePrimary")?.then_some(()))
        })
        .await?;
        primary.create_users().await?;
        Ok(servers)
    }

    async fn launch(more: &[&str]) -> Result<Self> {
        let mut ports = PortBlock::reserve()?;
        let address = ports.take()?;
        let folder = tempfile::Builder::new().prefix("portcullis-mongo-").tempdir()?;
        let root = folder.path();
        let authority = Authority::new("MongoDB's authority")?;
        let server = authority.local_server()?;
        for (name, text) in [
            ("authority.pem", authority.certificate.clone()),
            ("server.pem", [server.certificate, server.key].concat()),
            ("replica-set.key", "KnownToAllMembers".to_owned()),
        ] {
            fs::write(root.join(name), text)?;
            fs::set_permissions(root.join(name), fs::Permissions::from_mode(0o600))?;
        }
        let port = format!("--port={}", address.port());
        let arguments = [
            "--auth",
            "--dbpath=.",
            "--bind_ip=127.0.0.1",
            &port,
            "--nounixsocket",
            "--wiredTigerCacheSizeGB=0.25",
        ];
        let launch = Launch {
            name: "MongoDB",
            program: find_conda("mongod", "mongodb")?,
            arguments: arguments.iter().chain(more).map(ToString::to_string).collect(),
            folder: root.into(),
            user: "root",
        };
        let mut options = ClientOptions::default();
        options.hosts = vec![address.into()];
        options.direct_connection = Some(true);
        options.server_selection_timeout = Some(Duration::from_secs(10));
        // A user is on the disk before the test kills the server.
        options.write_concern = Some(WriteConcern::majority());
        if more.contains(&"--tlsMode=requireTLS") {
            let tls = TlsOptions::builder().ca_file_path(root.join("authority.pem"));
            options.tls = Some(Tls::Enabled(tls.build()));
        }
        Ok(Self {
            program: ServerProcess::start(launch, async || ping(address).await).await?,
            address,
            options,
            authority,
            _folder: folder,
            _ports: ports,
        })
    }

    /// MongoDB accepts the first user from localhost without credentials.
    async fn create_users(&self) -> Result<()> {
        run(&self.options, doc! {"createUser": ROOT, "pwd": ROOT, "roles": ["root"]}).await?;
        let reader = doc! {"createUser": USER, "pwd": PASSWORD, "roles": [{"role": "read", "db": DATABASE}]};
        run(&self.as_root(), reader).await.map(drop)
    }

    fn as_root(&self) -> ClientOptions {
        let credential = Credential::builder()
            .username(ROOT.to_owned())
            .password(ROOT.to_owned());
        let mut options = self.options.clone();
        options.credential = Some(credential.build());
        options
    }

    /// The user collection, with administrator access.
    pub fn accounts(&self) -> Result<Collection<Document>> {
        let client = Client::with_options(self.as_root())?;
        Ok(client.database(DATABASE).collection(COLLECTION))
    }
}

/// MongoDB listens only when it can answer.
async fn ping(address: SocketAddr) -> Result<()> {
    Ok(tokio::net::TcpStream::connect(address).await.map(drop)?)
}

/// Runs an administrative command.
async fn run(options: &ClientOptions, command: Document) -> Result<Document> {
    let client = Client::with_options(options.clone())?;
    Ok(client.database("admin").run_command(command).await?)
}

impl Server for Mongo {
    fn backend(&self) -> &'static str {
        "mongodb"
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn settings_at(&self, address: SocketAddr) -> Value {
        json!({
            "mongo_type": "single",
            "server": address.to_string(),
            "database": DATABASE,
            "collection": COLLECTION,
            "username": USER,
            "password": PASSWORD,
            "filter": {"username": "${username}"},
        })
    }

    fn wrong_secret(&self) -> Value {
        json!({ "password": "not-the-users-password" })
    }

    async fn put(&self, user: &User) -> Result<()> {
        let mut document = doc! {
            "username": &user.name,
            "password_hash": user.password_hash.clone(),
            "salt": user.salt.clone(),
            "is_superuser": user.is_superuser.clone(),
            "expire_at": user.expire_at.map(|end| bson::DateTime::from_millis(end * 1000)),
            "clientid_override": user.clientid_override.clone(),
        };
        for (name, value) in [("client_attrs", &user.client_attrs), ("acl", &user.acl)] {
            document.insert(name, value.as_ref().map_or(Bson::Null, as_bson));
        }
        self.accounts()?.insert_one(document).await?;
        Ok(())
    }

    fn kill(&mut self) -> Result<()> {
        self.program.kill()
    }

    async fn start_again(&mut self) -> Result<()> {
        let address = self.address;
        self.program.start_again(async || ping(address).await).await
    }

    fn freeze(&self) -> Result<()> {
        self.program.freeze()
    }

    fn thaw(&self) -> Result<()> {
        self.program.thaw()
    }
}

fn as_bson(value: &Value) -> Bson {
    match value {
        Value::Null => Bson::Null,
        Value::Bool(flag) => Bson::Boolean(*flag),
        Value::Number(number) => number
            .as_i64()
            .map_or_else(|| Bson::Double(number.as_f64().unwrap_or(f64::NAN)), Bson::Int64),
        Value::String(text) => Bson::String(text.clone()),
        Value::Array(items) => Bson::Array(items.iter().map(as_bson).collect()),
        Value::Object(members) => {
            let members = members.iter().map(|(name, value)| (name.clone(), as_bson(value)));
            Bson::Document(members.collect())
        }
    }
}
