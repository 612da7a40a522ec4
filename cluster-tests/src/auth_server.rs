//! An HTTP authentication server whose responses the test sets. It records all requests.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

/// A received request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Request line and headers, one per line.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

impl Request {
    /// Method and path.
    pub fn line(&self) -> &str {
        let first = self.head.lines().next().unwrap_or_default();
        first.rsplit_once(' ').map_or(first, |(line, _)| line)
    }

    /// Value of a header; empty if missing.
    pub fn header(&self, name: &str) -> &str {
        let named = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        let mut found = named.filter(|(other, _)| other.eq_ignore_ascii_case(name));
        found.next().map_or("", |(_, value)| value)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Response to a request.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Status line and headers, and a body.
    Raw(String, Vec<u8>),
    /// Sends a body that never ends.
    Endless(String),
    /// Never responds, and keeps the connection open.
    Silence,
    /// Closes the connection.
    HangUp,
}

impl Reply {
    /// Status 200 with a JSON body.
    pub fn json(body: impl ToString) -> Self {
        let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json".to_owned();
        Self::Raw(head, body.to_string().into_bytes())
    }

    /// A status without a body.
    pub fn status(line: &str) -> Self {
        Self::Raw(format!("HTTP/1.1 {line}"), Vec::new())
    }
}

type Decide = dyn Fn(&Request) -> Reply + Send + Sync;

struct Script {
    decide: Arc<Decide>,
    requests: Vec<Request>,
    delay: Duration,
}

/// The server. Stops when dropped.
pub struct AuthServer {
    pub address: SocketAddr,
    /// Reserves the port while the server is stopped.
    _reserved: TcpSocket,
    script: Arc<Mutex<Script>>,
    task: JoinHandle<()>,
}

impl AuthServer {
    /// Starts on a free port.
    pub async fn start(decide: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> std::io::Result<Self> {
        let reserved = bound(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let address = reserved.local_addr()?;
        let script = Arc::new(Mutex::new(Script {
            decide: Arc::new(decide),
            requests: Vec::new(),
            delay: Duration::ZERO,
        }));
        Ok(Self {
            address,
            _reserved: reserved,
            task: tokio::spawn(accept(bound(address)?.listen(1024)?, Arc::clone(&script))),
            script,
        })
    }

    /// Stops listening: connections are refused.
    pub async fn stop(&mut self) {
        self.task.abort();
        let _ended = (&mut self.task).await;
    }

    /// Listens again at the same address.
    pub fn start_again(&mut self) -> std::io::Result<()> {
        let listener = bound(self.address)?.listen(1024)?;
        self.task = tokio::spawn(accept(listener, Arc::clone(&self.script)));
        Ok(())
    }

    /// URL without a path.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Changes the response.
    pub fn decide(&self, decide: impl Fn(&Request) -> Reply + Send + Sync + 'static) {
        lock(&self.script).decide = Arc::new(decide);
    }

    /// Responds to each further request only after this time.
    pub fn set_delay(&self, delay: Duration) {
        lock(&self.script).delay = delay;
    }

    /// All requests so far.
    pub fn requests(&self) -> Vec<Request> {
        lock(&self.script).requests.clone()
    }
}

impl Drop for AuthServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn lock(script: &Mutex<Script>) -> MutexGuard<'_, Script> {
    script.lock().unwrap_or_else(PoisonError::into_inner)
}

fn bound(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket)
}

async fn accept(listener: TcpListener, script: Arc<Mutex<Script>>) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(serve(stream, Arc::clone(&script)));
    }
}

/// Serves one request per connection.
async fn serve(mut stream: TcpStream, script: Arc<Mutex<Script>>) {
    let Ok(request) = read(&mut stream).await else { return };
    let decide = {
        let mut script = lock(&script);
        script.requests.push(request.clone());
        Arc::clone(&script.decide)
    };
    let reply = decide(&request);
    let delay = lock(&script).delay;
    if !delay.is_zero() {
        #[expect(clippy::disallowed_methods, reason = "the delay is what a test has asked for")]
        tokio::time::sleep(delay).await;
    }
    match reply {
        Reply::Raw(head, body) => {
            let length = body.len();
            let head = format!("{head}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
            // The client may have closed the connection.
            let _gone = stream.write_all(&[head.as_bytes(), &body].concat()).await;
            let _gone = stream.shutdown().await;
        }
        Reply::Endless(head) => {
            let head = format!("{head}\r\nTransfer-Encoding: chunked\r\n\r\n");
            let chunk = format!("1000\r\n{}\r\n", "[".repeat(0x1000));
            let mut sent = stream.write_all(head.as_bytes()).await;
            while sent.is_ok() {
                sent = stream.write_all(chunk.as_bytes()).await;
            }
        }
        Reply::Silence => std::future::pending().await,
        Reply::HangUp => {}
    }
}

async fn read(stream: &mut TcpStream) -> std::io::Result<Request> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    let mut request = Request {
        head: String::from_utf8_lossy(&head).trim_end().replace("\r\n", "\n"),
        body: Vec::new(),
    };
    let length = request.header("content-length").parse().unwrap_or(0);
    request.body.resize(length, 0);
    stream.read_exact(&mut request.body).await?;
    Ok(request)
}
