//! Reloads the certificate of a port when its files change.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use portcullis_model::tasks::run_blocking;
use portcullis_model::text::{MAX_PEM_BYTES, read_file};
use rustls::ServerConfig;
use sha2::{Digest as _, Sha256};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

use super::connections::Connections;
use super::tls::{ServerOptions, TlsSettings};

const INTERVAL: Duration = Duration::from_secs(10);

/// Says when to read certificate files again: every ten seconds, and on SIGHUP. Once one exists, SIGHUP no longer ends the process.
pub struct ReloadTimer {
    hangup: Option<Signal>,
}

impl ReloadTimer {
    pub fn start() -> Self {
        Self {
            hangup: signal(SignalKind::hangup()).ok(),
        }
    }

    pub async fn tick(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        let _elapsed = timeout(INTERVAL, hangup).await;
    }
}

/// Keeps `current` up to date. If the files are invalid, the old certificate stays in use.
pub(super) async fn keep_reloading(
    port: &'static str,
    settings: TlsSettings,
    options: ServerOptions,
    current: Arc<ArcSwap<ServerConfig>>,
    connections: Connections,
) {
    let mut timer = ReloadTimer::start();
    let mut known = None;
    loop {
        let settings = settings.clone();
        let read = run_blocking(move || (digest(&settings), settings.server(options), settings.expires_at()));
        let (digest, loaded, expires_at) = read.await;
        if known != Some(digest) {
            known = Some(digest);
            match loaded {
                Ok(config) => {
                    connections.record_certificate(port, expires_at.unwrap_or(0));
                    if let Some(config) = config {
                        current.store(config);
                    }
                    tracing::info!(port, "certificate loaded");
                }
                Err(error) => {
                    connections.record_failed_reload(port);
                    tracing::error!(port, %error, "certificate not reloaded; the old one stays in use");
                }
            }
        }
        timer.tick().await;
    }
}

fn digest(settings: &TlsSettings) -> [u8; 32] {
    let mut digest = Sha256::new();
    for file in [&settings.cert, &settings.key, &settings.ca, &settings.crl] {
        digest.update(read_file(file, MAX_PEM_BYTES).unwrap_or_default().as_slice());
    }
    digest.finalize().into()
}
