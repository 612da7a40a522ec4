//! Reloads the certificate of a port when its files change.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use portcullis_model::tasks::run_blocking;
use portcullis_model::text::{MAX_PEM_BYTES, read_file};
use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use sha2::{Digest as _, Sha256};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

use super::connections::Connections;
use super::tls::{ServerOptions, TlsSettings};
use super::verifier::expiry_of;

const INTERVAL: Duration = Duration::from_secs(10);

/// The certificate that a port presents now. Cheap to clone.
#[derive(Clone, Default)]
pub struct ServedCertificate(Arc<ArcSwapOption<CertificateDer<'static>>>);

impl ServedCertificate {
    pub(super) fn set(&self, certificate: Option<CertificateDer<'static>>) {
        self.0.store(certificate.map(Arc::new));
    }

    /// Whether a client would accept the certificate for this host name.
    pub(super) fn is_valid_for(&self, host: &str) -> bool {
        let Some(certificate) = self.0.load_full() else {
            return false;
        };
        let Ok(name) = ServerName::try_from(host) else {
            return false;
        };
        ParsedCertificate::try_from(&*certificate).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
    }
}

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
    served: ServedCertificate,
    connections: Connections,
) {
    let mut timer = ReloadTimer::start();
    let mut known = None;
    loop {
        let settings = settings.clone();
        let read = run_blocking(move || (digest(&settings), settings.server(options), settings.own_certificate()));
        let (digest, loaded, certificate) = read.await;
        if known != Some(digest) {
            known = Some(digest);
            match loaded {
                Ok(config) => {
                    connections.record_certificate(port, certificate.as_ref().and_then(expiry_of).unwrap_or(0));
                    served.set(certificate);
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
