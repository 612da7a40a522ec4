//! Connections to Redis servers.
//!
//! The `redis` crate limits no reply, expects no other name than the host's in a certificate, and reads the system's CA certificates on
//! async threads. So only its commands and its parser are used, not its connections and its clients for Sentinel and Cluster.

use std::io;

use portcullis_model::auth::Secret;
use redis::{Cmd, Value as Reply};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::reply::message;
use super::settings::{RedisSettings, RedisType};
use crate::Context;
use crate::connections::address::Address;
use crate::connections::pool::{Connector, QueryError};
use crate::connections::ssl::{TlsClient, explain_tls_error};

/// Maximum size of a reply in bytes.
const MAX_REPLY: usize = 512 << 10;

/// Connects to one server and logs in.
#[derive(Clone)]
pub(super) struct RedisConnector {
    address: Address,
    username: String,
    password: Secret,
    database: u32,
    /// Whether to refuse servers that are not a master.
    needs_master: bool,
    tls: Option<TlsClient>,
}

/// A connection after login.
pub(super) struct RedisConnection {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    /// What has arrived of an incomplete reply.
    pending: Vec<u8>,
}

impl RedisConnector {
    /// A connector for the servers with users. Reads files: must not be called on async threads.
    pub(super) fn new(settings: &RedisSettings, context: &Context) -> Result<Self, String> {
        Ok(Self {
            address: Address::default(),
            username: settings.username.clone(),
            password: settings.password.resolve(&context.secrets_dir)?,
            database: settings.database,
            needs_master: settings.redis_type == RedisType::Sentinel,
            tls: settings.ssl.client_if_enabled(&context.secrets_dir)?,
        })
    }

    /// A connector for sentinels, which have their own users.
    pub(super) fn with_login(&self, username: &str, password: Secret) -> Self {
        Self {
            username: username.to_owned(),
            password,
            database: 0,
            needs_master: false,
            ..self.clone()
        }
    }

    /// A connector for the server with this address.
    pub(super) fn at(&self, address: &Address) -> Self {
        Self {
            address: address.clone(),
            ..self.clone()
        }
    }

    async fn open(&self) -> io::Result<RedisConnection> {
        let stream = self.address.connect().await?;
        let stream = match &self.tls {
            None => Either::Left(stream),
            Some(tls) => Either::Right(Box::new(tls.connect(&self.address.host, stream).await?)),
        };
        let mut connection = RedisConnection {
            stream,
            pending: Vec::new(),
        };
        for command in self.login_commands() {
            if let Reply::ServerError(error) = connection.send(&command).await? {
                return Err(io::Error::other(message(&error)));
            }
        }
        if self.needs_master
            && let Reply::Array(role) = connection.send(&redis::cmd("ROLE")).await?
            && role.first() != Some(&Reply::BulkString(b"master".into()))
        {
            return Err(io::Error::other(
                "the server is not a master, although a sentinel says so",
            ));
        }
        Ok(connection)
    }

    fn login_commands(&self) -> Vec<Cmd> {
        let mut commands = Vec::new();
        // A user with `nopass` accepts any password.
        if !self.password.expose().is_empty() || !self.username.is_empty() {
            let mut command = redis::cmd("AUTH");
            if !self.username.is_empty() {
                command.arg(&self.username);
            }
            commands.push(command.arg(self.password.expose()).take());
        }
        if self.database != 0 {
            commands.push(redis::cmd("SELECT").arg(self.database).take());
        }
        commands
    }
}

impl RedisConnection {
    async fn send(&mut self, command: &Cmd) -> io::Result<Reply> {
        self.send_all(std::slice::from_ref(command)).await.map(last)
    }

    /// Sends commands in one write, and returns their replies.
    async fn send_all(&mut self, commands: &[Cmd]) -> io::Result<Vec<Reply>> {
        let mut packed = Vec::new();
        for command in commands {
            command.write_packed_command(&mut packed);
        }
        self.stream.write_all(&packed).await?;
        self.stream.flush().await?;
        // The parser does not report where a reply ends. An array header before the replies lets it parse them all at once.
        self.pending
            .extend_from_slice(format!("*{}\r\n", commands.len()).as_bytes());
        loop {
            if self.stream.read_buf(&mut self.pending).await? == 0 {
                return Err(io::Error::other("the server closed the connection"));
            }
            if self.pending.len() > MAX_REPLY {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            if let Some(Reply::Array(replies)) = parse(&self.pending)? {
                self.pending.clear();
                return Ok(replies);
            }
        }
    }
}

/// The reply to the last command.
pub(super) fn last(mut replies: Vec<Reply>) -> Reply {
    replies.pop().unwrap_or(Reply::Nil)
}

/// Parses a reply. `None` if it is incomplete.
fn parse(bytes: &[u8]) -> io::Result<Option<Reply>> {
    // This check avoids parsing a long reply again after each packet.
    if !bytes.ends_with(b"\r\n") {
        return Ok(None);
    }
    match redis::parse_redis_value(bytes) {
        Ok(reply) => Ok(Some(reply)),
        // The parser takes the end of the bytes for that of the connection.
        Err(error) if error.is_connection_dropped() => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

impl Connector for RedisConnector {
    type Connection = RedisConnection;
    /// Commands that are sent together.
    type Query = Vec<Cmd>;
    /// One reply for each command.
    type Output = Vec<Reply>;

    async fn connect(&self) -> Result<RedisConnection, String> {
        let opened = self.open().await;
        opened.map_err(|error| format!("{}: {}", self.address, explain_tls_error(error.to_string())))
    }

    async fn run(&self, connection: &mut RedisConnection, commands: &Vec<Cmd>) -> Result<Vec<Reply>, QueryError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        connection.send_all(commands).await.map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => {
                let why = format!("the reply has more than {MAX_REPLY} bytes");
                QueryError::bad_response(why)
            }
            _ => QueryError::ConnectionLost(format!("{}: {}", self.address, explain_tls_error(error.to_string()))),
        })
    }

    fn is_usable(connection: &RedisConnection) -> bool {
        connection.pending.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use redis::Value as Reply;

    use super::parse;

    #[test]
    fn a_reply_is_incomplete_until_its_last_byte() {
        let reply = b"*3\r\n$4\r\na\r\nb\r\n$-1\r\n-ERR x\r\n";
        for end in 0..reply.len() {
            assert_eq!(parse(&reply[..end]).unwrap(), None, "{end}");
        }
        let Some(Reply::Array(parts)) = parse(reply).unwrap() else {
            panic!("no array");
        };
        assert_eq!(parts[..2], [Reply::BulkString(b"a\r\nb".into()), Reply::Nil]);
        assert!(parse(b"HTTP/1.1 400 Bad Request\r\n").is_err());
    }
}
