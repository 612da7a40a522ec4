//! Addresses of servers: `host` or `host:port`, as EMQX writes them.

use std::net::{Ipv6Addr, SocketAddr};
use std::ops::Deref;
use std::time::Duration;
use std::{fmt, io};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use portcullis_model::fields::Texts;
use portcullis_model::text::shown_address;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a connection is idle before it sends keep-alive packets. Firewalls and load balancers silently drop connections without any, and
/// the next login on such a connection would time out.
pub(crate) const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// How long one address of a host may take before the next one is tried beside it (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The longest name in DNS.
const MAX_HOST_BYTES: usize = 253;

/// Host and port of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Address {
    /// A name or an IP address. IPv6 addresses have no brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Address {
    /// The addresses to which backends may connect.
    pub(crate) async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        super::egress::resolve(&self.host, self.port).await
    }

    /// Opens a connection that can stay idle in a pool.
    pub(crate) async fn connect(&self) -> io::Result<TcpStream> {
        let stream = first_reachable(self.resolve().await?, TcpStream::connect).await?;
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE))?;
        Ok(stream)
    }
}

/// Tries the addresses in order, and does not wait for those that drop packets. Returns the first success, or the last error.
pub(crate) async fn first_reachable<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut addresses = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(connect(address));
        }
        match timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(failed))) => error = failed,
            Ok(None) => return Err(error),
            Err(_elapsed) => {}
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// One address in the settings, with a default port. The default 0 means that the port depends on other settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(description = format!("Default port: {PORT}."))]
pub(crate) struct ServerAddress<const PORT: u16>(pub(crate) Address);

/// Several addresses in the settings: a list, or one text with commas.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "Texts", into = "Texts")]
#[schemars(description = format!("Default port: {PORT}."))]
pub(crate) struct ServerAddresses<const PORT: u16>(pub(crate) Vec<Address>);

impl<const PORT: u16> Deref for ServerAddress<PORT> {
    type Target = Address;

    fn deref(&self) -> &Address {
        &self.0
    }
}

impl<const PORT: u16> Deref for ServerAddresses<PORT> {
    type Target = [Address];

    fn deref(&self) -> &[Address] {
        &self.0
    }
}

impl<const PORT: u16> TryFrom<String> for ServerAddress<PORT> {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "" => Ok(Self::default()),
            list if list.contains(',') => Err("must be the address of one server".to_owned()),
            one => parse(one, PORT).map(Self),
        }
    }
}

impl<const PORT: u16> From<ServerAddress<PORT>> for String {
    fn from(ServerAddress(address): ServerAddress<PORT>) -> Self {
        match address.port {
            0 => address.host,
            _ => address.to_string(),
        }
    }
}

impl<const PORT: u16> TryFrom<Texts> for ServerAddresses<PORT> {
    type Error = String;

    fn try_from(Texts(texts): Texts) -> Result<Self, String> {
        // A password in a URL can contain a comma, so such a text is refused as a whole.
        if let Some(url) = texts.iter().find(|text| text.contains('@')) {
            parse(url, PORT)?;
        }
        let each = texts.iter().flat_map(|text| text.split(','));
        each.map(|text| parse(text.trim(), PORT))
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl<const PORT: u16> From<ServerAddresses<PORT>> for Texts {
    fn from(ServerAddresses(addresses): ServerAddresses<PORT>) -> Self {
        Self(addresses.iter().map(ToString::to_string).collect())
    }
}

/// Returns the host without brackets, and the port if the text has one. Returns `None` if the brackets are wrong.
fn split_port(text: &str) -> Option<(&str, Option<&str>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        host.parse::<Ipv6Addr>().ok()?;
        if after.is_empty() {
            return Some((host, None));
        }
        let port = after.strip_prefix(':')?;
        return Some((host, Some(port)));
    }
    let is_bare_ipv6 = text.parse::<Ipv6Addr>().is_ok();
    match text.split_once(':') {
        Some((host, port)) if !is_bare_ipv6 => Some((host, Some(port))),
        _ => Some((text, None)),
    }
}

fn parse(text: &str, default_port: u16) -> Result<Address, String> {
    let wrong = || format!("must be `host` or `host:port`, not `{}`", shown_address(text));
    if text.contains("://") {
        return Err("must be `host` or `host:port`, not a URL. Its other parts have their own settings".to_owned());
    }
    let (host, port) = split_port(text).ok_or_else(wrong)?;
    let port = match port {
        None => default_port,
        Some(port) => port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?,
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    if host.is_empty() || host.len() > MAX_HOST_BYTES || !host.bytes().all(is_allowed) {
        return Err(wrong());
    }
    Ok(Address {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;
    use std::time::Duration;

    use serde_json::{Value, from_value, json, to_value};
    use socket2::SockRef;
    use tokio::net::TcpListener;

    use super::{Address, ServerAddress, ServerAddresses, first_reachable};

    #[tokio::test(start_paused = true)]
    async fn an_address_that_drops_packets_does_not_hide_the_next_one() {
        // No socket is opened: the port says what the attempt does.
        let connect = async |address: SocketAddr| match address.port() {
            1 => std::future::pending().await,
            2 => Err(io::Error::other("refused")),
            port => Ok(port),
        };
        let at = |ports: &[u16]| ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect();
        let connected = tokio::time::timeout(Duration::from_secs(1), first_reachable(at(&[1, 2, 1, 3]), connect));
        assert_eq!(connected.await.unwrap().unwrap(), 3);
        let error = first_reachable(at(&[2, 2]), connect).await.unwrap_err();
        assert_eq!(error.to_string(), "refused");
    }

    #[tokio::test]
    async fn idle_connections_are_kept_alive() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
        };
        let stream = address.connect().await.unwrap();
        assert!(SockRef::from(&stream).keepalive().unwrap());
    }

    #[test]
    fn addresses_are_read_with_and_without_ports() {
        for (given, filled) in [
            (json!("db"), json!("db:3306")),
            (
                json!("db.example:5, 10.0.0.1"),
                json!(["db.example:5", "10.0.0.1:3306"]),
            ),
            (
                json!("::1,[::2],[::3]:7"),
                json!(["[::1]:3306", "[::2]:3306", "[::3]:7"]),
            ),
            (json!(["a:1", "b"]), json!(["a:1", "b:3306"])),
        ] {
            let addresses: ServerAddresses<3306> = from_value(given).unwrap();
            assert_eq!(to_value(addresses).unwrap(), filled);
        }
        let one: ServerAddress<3306> = from_value(json!("db")).unwrap();
        assert_eq!(one.to_string(), "db:3306");
        assert!(from_value::<ServerAddress<3306>>(json!("a:1,b:2")).is_err());
    }

    #[test]
    fn other_texts_are_refused() {
        let refused = |given: Value| from_value::<ServerAddresses<3306>>(given).unwrap_err().to_string();
        for text in [
            "db:",
            "db:0",
            "db:70000",
            "a,",
            ":5",
            "mysql://db",
            "/tmp/socket",
            "[::1",
            "[::1]5",
            "[db]:5",
            "a b",
            "u@h",
        ] {
            assert!(refused(json!(text)).contains("must be `host` or `host:port`"), "{text}");
        }
        let url = refused(json!("mysql://ann:hunter2@db/mqtt"));
        assert!(url.contains("not a URL") && !url.contains("hunter2"), "{url}");
        refused(json!([]));
        refused(json!(["a", 1]));
    }
}
