//! Logging to standard error, as text or JSON lines.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::IsTerminal;
use std::panic::PanicHookInfo;
use std::time::Duration;

use portcullis_cluster::raft::REPEATING_LOG_TARGETS;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::log_limit::PeerLogLimit;
use super::log_queue::LogQueue;
use super::settings::{Settings, SettingsError};

/// Lines that wait to be written.
static QUEUE: LogQueue = LogQueue::new();
/// Longest wait for the last lines at the end of the process.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Libraries with many `info` messages. They log only warnings and errors, unless `RUST_LOG` directives are set.
const QUIET_LIBRARIES: &[&str] = &[
    "openraft",
    "sled",
    "h2",
    "hyper",
    "opentelemetry",
    "rustls",
    "tonic",
    "tower",
];

impl Settings {
    /// Returns all invalid settings.
    pub fn problems(&self) -> Vec<SettingsError> {
        let errors = [self.is_json().err(), self.filter().err()];
        errors.into_iter().flatten().chain(self.traces.problems()).collect()
    }

    fn is_json(&self) -> Result<bool, SettingsError> {
        match self.format.as_str() {
            "text" => Ok(false),
            "json" => Ok(true),
            other => Err(SettingsError::new(
                "format",
                format!("`{other}` must be `text` or `json`"),
            )),
        }
    }

    fn filter(&self) -> Result<EnvFilter, SettingsError> {
        let directives = match self.log.parse::<LevelFilter>() {
            Err(_) => self.log.clone(),
            Ok(level) => {
                let library_level = level.min(LevelFilter::WARN);
                let libraries = QUIET_LIBRARIES.iter().map(|name| format!(",{name}={library_level}"));
                let repeating_level = level.min(LevelFilter::ERROR);
                let repeating = REPEATING_LOG_TARGETS
                    .iter()
                    .map(|name| format!(",{name}={repeating_level}"));
                level.to_string() + &libraries.chain(repeating).collect::<String>()
            }
        };
        EnvFilter::builder().parse(directives).map_err(|error| {
            let why = format!(
                "`{}` is neither a level nor a list of directives as in RUST_LOG: {error}",
                self.log
            );
            SettingsError::new("log", why)
        })
    }
}

/// Writes the remaining log lines when dropped.
#[derive(Debug)]
#[must_use]
pub struct LogFlush;

impl Drop for LogFlush {
    fn drop(&mut self) {
        QUEUE.flush(FLUSH_TIMEOUT);
    }
}

/// Starts logging, once in a process. Keep the returned value until the process ends.
pub fn start(settings: &Settings) -> Result<LogFlush, SettingsError> {
    let is_json = settings.is_json()?;
    let filter = settings.filter()?;
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| &QUEUE)
        .with_ansi(!is_json && std::io::stderr().is_terminal());
    let started = if is_json {
        let log = log.json().flatten_event(true).finish();
        log.with(PeerLogLimit::default()).try_init()
    } else {
        log.finish().with(PeerLogLimit::default()).try_init()
    };
    if started.is_ok() {
        let write = || QUEUE.write_to(std::io::stderr());
        let writer = std::thread::Builder::new().name("log".to_owned()).spawn(write);
        writer
            .map_err(|error| SettingsError::new("log", format!("cannot start the thread that writes it: {error}")))?;
        std::panic::set_hook(Box::new(log_panic));
    }
    Ok(LogFlush)
}

/// The default panic hook blocks if standard error is not read.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let location = panic.location().map(ToString::to_string).unwrap_or_default();
    let message = panic.payload_as_str().unwrap_or_default();
    let backtrace = Backtrace::capture();
    let backtrace = match backtrace.status() {
        BacktraceStatus::Captured => Some(tracing::field::display(backtrace)),
        _ => None,
    };
    tracing::error!(backtrace, "panicked at {location}: {message}");
}

/// Number of dropped log lines.
pub(super) fn dropped_lines() -> u64 {
    QUEUE.dropped()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(log: &str, format: &str) -> Settings {
        Settings {
            log: log.into(),
            format: format.into(),
            ..Settings::default()
        }
    }

    #[test]
    fn with_a_plain_level_libraries_log_only_warnings() {
        let filter = settings("debug", "text").filter().unwrap().to_string();
        assert!(filter.contains("openraft=warn") && filter.contains("debug"), "{filter}");
        let filter = settings("error", "text").filter().unwrap().to_string();
        assert!(filter.contains("openraft=error"), "{filter}");
    }

    #[test]
    fn directives_are_used_unchanged() {
        let filter = settings("warn,portcullis=trace", "json").filter().unwrap().to_string();
        assert!(
            filter.contains("portcullis=trace") && !filter.contains("openraft"),
            "{filter}"
        );
    }

    #[test]
    fn invalid_settings_are_named_by_key() {
        let keys = |settings: Settings| {
            settings
                .problems()
                .into_iter()
                .map(|problem| problem.key)
                .collect::<Vec<_>>()
        };
        assert_eq!(keys(settings("info", "xml")), ["format"]);
        assert_eq!(keys(settings("a=b=c", "text")), ["log"]);
    }
}
