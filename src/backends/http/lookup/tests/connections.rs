//! Connections that break or stall, and proxies.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::testing::authority::Authority;

/// An HTTP/2 server that allows every client. After a notification, its open connections stay open and silent.
async fn http2_server(authority: &Authority) -> (String, Arc<Notify>) {
    let mut config = (**authority.acceptor("127.0.0.1", None).unwrap().config()).clone();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let tls = TlsAcceptor::from(Arc::new(config));
    let stall = Arc::new(Notify::new());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let result = (format!("https://{}", listener.local_addr().unwrap()), stall.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let tls = tls.clone();
            let stall = stall.clone();
            tokio::spawn(async move {
                let Ok(stream) = tls.accept(stream).await else { return };
                let allow = service_fn(|_| async {
                    Ok::<_, Infallible>(http::Response::builder().status(204).body(String::new()).unwrap())
                });
                let serving = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), allow);
                tokio::pin!(serving);
                tokio::select! {
                    biased;
                    () = stall.notified() => std::future::pending().await,
                    _ = &mut serving => {}
                }
            });
        }
    });
    result
}

#[tokio::test]
async fn a_stalled_http2_connection_is_replaced() {
    let authority = Authority::new("an authority").unwrap();
    let (url, stall) = http2_server(&authority).await;
    let ssl = json!({"cacertfile": authority.certificate});
    let (provider, _secrets, _clock) = open(&json!({"method": "post", "url": url, "ssl": ssl, "request_timeout": 30}));
    assert_eq!(says(&*provider, &client("ann", "pw")).await, "allow");
    stall.notify_waiters();
    assert_eq!(says(&*provider, &client("ann", "pw")).await, "allow");
}

#[tokio::test]
async fn a_request_whose_connection_closes_is_repeated_twice() {
    for (hang_ups, expected) in [(2, "allow"), (3, "fail BACKEND_UNAVAILABLE")] {
        let requests = AtomicUsize::new(0);
        let decide = move |_: &Request| {
            if requests.fetch_add(1, Ordering::SeqCst) < hang_ups {
                Reply::HangUp
            } else {
                Reply::status("204 No Content")
            }
        };
        assert_eq!(start(decide, json!({})).await.login("ann", "pw").await, expected);
    }
}

#[tokio::test]
async fn logins_and_token_requests_go_through_the_proxy() {
    let proxy = AuthServer::start(|_| Reply::json(json!({"result": "allow", "access_token": "t"})));
    let proxy = proxy.await.unwrap();
    let issuer = AuthServer::start(|_| Reply::HangUp).await.unwrap();
    let more = json!({
        "proxy": proxy.url(), "proxy_username": "me", "proxy_password": "p%40",
        "oauth2": {"enable": true, "token_endpoint": issuer.url(), "client_id": "c", "client_secret": "s"},
    });
    let test = start(|_| Reply::HangUp, more).await;
    assert_eq!(test.login("ann", "pw").await, "allow");
    let requests = proxy.requests();
    let lines: Vec<_> = requests.iter().map(Request::line).collect();
    assert_eq!(
        lines,
        [
            format!("POST {}/", issuer.url()),
            format!("POST {}/auth", test.server.url())
        ]
    );
    assert!(
        requests
            .iter()
            .all(|request| request.header("proxy-authorization") == "Basic bWU6cCU0MA==")
    );
    assert!(test.server.requests().is_empty() && issuer.requests().is_empty());
}

#[tokio::test]
async fn tls_goes_through_a_tunnel_and_is_still_verified() {
    let authority = Authority::new("an authority").unwrap();
    let (url, _stall) = http2_server(&authority).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    let server = url.trim_start_matches("https://").to_owned();
    let ((sender, mut heads), target) = (mpsc::unbounded_channel(), server.clone());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let sender = sender.clone();
            let target = target.clone();
            tokio::spawn(async move {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await?);
                }
                sender.send(String::from_utf8(head).unwrap()).unwrap();
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                copy_bidirectional(&mut stream, &mut TcpStream::connect(target).await?).await
            });
        }
    });
    let other = Authority::new("another authority").unwrap();
    for (trusted, expected) in [(&authority, "allow"), (&other, "fail BACKEND_UNAVAILABLE")] {
        let (provider, _secrets, _clock) = open(&json!({
            "method": "post", "url": url, "ssl": {"cacertfile": trusted.certificate}, "request_timeout": 60,
            "proxy": proxy, "proxy_username": "me", "proxy_password": "p%40",
        }));
        assert_eq!(says(&*provider, &client("ann", "pw")).await, expected);
        let head = heads.try_recv().unwrap();
        assert!(
            head.starts_with(&format!("CONNECT {server} ")) && head.contains("Basic bWU6cCU0MA=="),
            "{head}"
        );
    }
}

#[tokio::test]
async fn a_proxy_that_refuses_a_tunnel_is_named() {
    let server = AuthServer::start(|_| Reply::HangUp).await.unwrap();
    let proxy = AuthServer::start(|_| Reply::status("403 Forbidden")).await.unwrap();
    let url = server.url().replace("http:", "https:");
    let (provider, _secrets, _clock) = open(&json!({"method": "post", "url": url, "proxy": proxy.url()}));
    let error = provider.test().await.unwrap_err();
    assert!(error.detail.contains("the proxy did not connect"), "{error}");
}

#[test]
fn proxies_that_cannot_be_used_are_refused() {
    let proxy = "http://proxy.test:3128";
    let named = json!({"server_name_indication": "other.test"});
    let oauth2 = json!({
        "enable": true, "token_endpoint": "https://idp.test", "client_id": "c", "client_secret": "s", "ssl": named,
    });
    for (mut settings, field, why) in [
        (json!({"proxy": "proxy.test:3128"}), "proxy", "http://HOST:PORT"),
        (json!({"proxy": "socks5://proxy.test"}), "proxy", "http://HOST:PORT"),
        (json!({"proxy": "http://a:b@proxy.test"}), "proxy", "`proxy_password`"),
        (
            json!({"proxy": proxy, "ssl": named}),
            "proxy",
            "`server_name_indication`",
        ),
        (
            json!({"proxy": proxy, "oauth2": oauth2}),
            "proxy",
            "`server_name_indication`",
        ),
        (
            json!({"proxy": proxy, "proxy_password": "p"}),
            "proxy_username",
            "is required",
        ),
        (json!({"proxy_username": "me"}), "proxy_username", "has no effect"),
    ] {
        (settings["method"], settings["url"]) = ("post".into(), "https://auth.test".into());
        let violations = read::<HttpBackendSettings>(&settings).err().unwrap();
        assert!(
            violations[0].field == field && violations[0].why.contains(why),
            "{violations:?}"
        );
    }
}

/// Older nodes refuse settings with fields that they do not know.
#[test]
fn settings_without_a_proxy_are_stored_without_its_fields() {
    let settings = read::<HttpBackendSettings>(&json!({"method": "post", "url": "https://auth.test"}));
    let stored = to_json(&settings.ok().unwrap()).to_string();
    assert!(!stored.contains("proxy"), "{stored}");
}
