//! Settings of logs and traces.

use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;
use serde::{Deserialize, Serialize};

/// Maximum duration in these settings: one hour.
const MAX_MS: u64 = 3_600_000;
/// Maximum queue length in spans of about 1 KB.
const MAX_QUEUE: usize = 1 << 20;

/// Settings of the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// A level, or directives as in `RUST_LOG`.
    pub log: String,
    /// `text` or `json`.
    pub format: String,
    /// Traces of logins.
    pub traces: TraceSettings,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            log: "info".into(),
            format: "text".into(),
            traces: TraceSettings::default(),
        }
    }
}

/// Settings of traces.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TraceSettings {
    /// URL of the collector (`http://host:port` or `https://host:port`); empty to disable traces.
    pub otlp_endpoint: String,
    /// Share of traced logins (0 to 1) without a sampling decision of the client.
    pub sample_ratio: f64,
    /// File with headers for the collector, one `name: value` per line; empty: none.
    pub headers_file: PathBuf,
    /// CA certificates for the collector (PEM file); empty: the system's.
    pub ca: PathBuf,
    /// Export timeout in milliseconds.
    pub timeout_ms: u64,
    /// Export interval in milliseconds.
    pub interval_ms: u64,
    /// Queue length in spans. Further spans are lost.
    pub queue: usize,
}

impl Default for TraceSettings {
    fn default() -> Self {
        Self {
            otlp_endpoint: String::new(),
            sample_ratio: 0.01,
            headers_file: PathBuf::new(),
            ca: PathBuf::new(),
            timeout_ms: 5000,
            interval_ms: 5000,
            queue: 2048,
        }
    }
}

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`telemetry.{key}`: {why}")]
pub struct SettingsError {
    /// Key below `telemetry`.
    pub key: &'static str,
    pub why: String,
}

impl SettingsError {
    pub(super) fn new(key: &'static str, why: impl ToString) -> Self {
        Self {
            key,
            why: why.to_string(),
        }
    }
}

impl TraceSettings {
    /// Returns all invalid settings. Files are read later.
    pub(super) fn problems(&self) -> Vec<SettingsError> {
        let mut problems = Vec::new();
        if !self.otlp_endpoint.is_empty() && !is_origin(&self.otlp_endpoint) {
            problems.push(SettingsError::new(
                "traces.otlp_endpoint",
                "must be http://host:port or https://host:port; API keys belong in `headers_file`",
            ));
        }
        if !(0.0..=1.0).contains(&self.sample_ratio) {
            problems.push(SettingsError::new("traces.sample_ratio", "must be between 0 and 1"));
        }
        if !(1..=MAX_MS).contains(&self.timeout_ms) {
            problems.push(SettingsError::new("traces.timeout_ms", "must be between 1 and 3600000"));
        }
        if !(1..=MAX_MS).contains(&self.interval_ms) {
            problems.push(SettingsError::new(
                "traces.interval_ms",
                "must be between 1 and 3600000",
            ));
        }
        if !(1..=MAX_QUEUE).contains(&self.queue) {
            problems.push(SettingsError::new("traces.queue", "must be between 1 and 1048576"));
        }
        problems
    }

    /// Whether others can read the headers on their way to the collector.
    pub(super) fn sends_headers_in_plain_text(&self) -> bool {
        let uri = self.otlp_endpoint.parse::<Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        !self.headers_file.as_os_str().is_empty() && !self.is_https() && !is_local
    }

    pub(super) fn is_https(&self) -> bool {
        let uri = self.otlp_endpoint.parse::<Uri>().unwrap_or_default();
        uri.scheme_str() == Some("https")
    }
}

/// Whether a URL consists only of scheme, host and port.
fn is_origin(url: &str) -> bool {
    let uri = url.parse::<Uri>().unwrap_or_default();
    let (Some("http" | "https"), Some(host), Some(port)) = (uri.scheme_str(), uri.host(), uri.port()) else {
        return false;
    };
    !host.is_empty()
        && url
            .strip_suffix('/')
            .unwrap_or(url)
            .ends_with(&format!("://{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_url_has_only_scheme_host_and_port() {
        for valid in [
            "http://127.0.0.1:4317",
            "https://collector.example:4317",
            "http://[::1]:4317/",
        ] {
            assert!(is_origin(valid), "{valid}");
        }
        for invalid in [
            "collector:4317",
            "http://collector",
            "grpc://collector:4317",
            "http://key@collector:4317",
            "http://collector:4317/v1/traces",
            "http://collector:4317?key=1",
            "http://:4317",
        ] {
            assert!(!is_origin(invalid), "{invalid}");
        }
    }

    #[test]
    fn headers_are_sent_in_plain_text_only_over_the_network_without_tls() {
        let is_plain = |endpoint: &str, headers_file: &str| {
            let settings = TraceSettings {
                otlp_endpoint: endpoint.into(),
                headers_file: headers_file.into(),
                ..TraceSettings::default()
            };
            settings.sends_headers_in_plain_text()
        };
        assert!(is_plain("http://collector:4317", "key"));
        assert!(!is_plain("http://collector:4317", ""));
        for endpoint in [
            "https://collector:4317",
            "HTTPS://collector:4317",
            "http://localhost:4317",
            "http://[::1]:4317",
        ] {
            assert!(!is_plain(endpoint, "key"), "{endpoint}");
        }
    }

    #[test]
    fn invalid_settings_are_named_by_key() {
        assert_eq!(TraceSettings::default().problems(), []);
        let invalid = TraceSettings {
            otlp_endpoint: "here".into(),
            sample_ratio: f64::NAN,
            timeout_ms: 0,
            interval_ms: 0,
            queue: 0,
            ..TraceSettings::default()
        };
        let keys: Vec<_> = invalid.problems().into_iter().map(|problem| problem.key).collect();
        let expected = ["otlp_endpoint", "sample_ratio", "timeout_ms", "interval_ms", "queue"];
        assert_eq!(keys, expected.map(|key| format!("traces.{key}")));
    }
}
