//! Starts chromedriver and Chromium, and ends both when dropped.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;
use thirtyfour::{ChromiumLikeCapabilities as _, DesiredCapabilities, LoggingPrefsLogLevel, WebDriver};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::needs::require_listed;
use crate::ports::PortBlock;
use crate::wait::wait_for;

/// Deadline of a WebDriver command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
const DRIVER: &str = "/usr/bin/chromedriver";
/// Chromium without its own user interface, which takes five times as long to start as the rest. The script in `/usr/bin` would hide
/// the process id.
const CHROMIUM: &str = "/usr/lib/chromium/chromium-headless-shell";
/// No network requests of the browser's own, and reproducible rendering.
const FLAGS: &[&str] = &[
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    "--force-prefers-reduced-motion",
    "--lang=en",
    "--window-size=1360,900",
    // Fewer processes, and no new frame for each page.
    "--in-process-gpu",
    "--enable-features=NetworkServiceInProcess2",
    "--disable-features=RenderDocument,BackForwardCache",
];

/// The two processes and their folder.
#[derive(Debug)]
pub(super) struct ChromeProcess {
    child: Child,
    browser: Option<Pid>,
    folder: TempDir,
    _ports: PortBlock,
}

impl ChromeProcess {
    /// Starts both with a new profile and these additional flags, and opens a WebDriver session.
    pub(super) async fn start(flags: &[&str]) -> Result<(Self, WebDriver)> {
        for (file, package) in [(DRIVER, "chromium-driver"), (CHROMIUM, "chromium-headless-shell")] {
            require_listed(package)?;
            ensure!(
                Path::new(file).exists(),
                "`{file}` is missing: install the Debian package `{package}`"
            );
        }
        let mut ports = PortBlock::reserve()?;
        let address = ports.take()?;
        let folder = tempfile::Builder::new().prefix("portcullis-browser-").tempdir()?;
        let log = File::create(folder.path().join("chromedriver.log"))?;
        let child = Command::new(DRIVER)
            .arg(format!("--port={}", address.port()))
            // chromedriver creates the profile there.
            .env("TMPDIR", folder.path())
            // Without a UTF-8 locale, chromedriver cannot upload a file with a name such as `größe.csv`.
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start `{DRIVER}`"))?;
        let mut process = Self {
            child,
            browser: None,
            folder,
            _ports: ports,
        };
        wait_for("chromedriver to listen", async || {
            Ok(Some(TcpStream::connect(address).await?))
        })
        .await?;
        let client = reqwest::Client::builder().tls_certs_only([]).timeout(COMMAND_TIMEOUT);
        let driver = WebDriver::builder(format!("http://{address}"), Self::capabilities(flags)?)
            .client(client.build()?)
            .connect()
            .await?;
        let pid = driver
            .handle()
            .capabilities()
            .get("goog:processID")
            .and_then(|pid| pid.as_i64());
        process.browser = pid.and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let downloads = json!({ "behavior": "allow", "downloadPath": process.downloads() });
        driver.cdp().send_raw("Browser.setDownloadBehavior", downloads).await?;
        Ok((process, driver))
    }

    fn capabilities(flags: &[&str]) -> Result<thirtyfour::ChromeCapabilities> {
        let mut capabilities = DesiredCapabilities::chrome();
        capabilities.set_binary(CHROMIUM)?;
        for flag in FLAGS.iter().chain(flags) {
            capabilities.add_arg(flag)?;
        }
        capabilities.set_browser_log_level(LoggingPrefsLogLevel::All)?;
        Ok(capabilities)
    }

    /// Folder for downloads.
    pub(super) fn downloads(&self) -> std::path::PathBuf {
        self.folder.path().join("downloads")
    }

    /// Log of chromedriver.
    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("chromedriver.log")).unwrap_or_default()
    }

    /// Ends chromedriver. The browser must have quit before.
    pub(super) async fn end(mut self) -> Result<()> {
        self.browser = None;
        Ok(self.child.kill().await?)
    }
}

impl Drop for ChromeProcess {
    fn drop(&mut self) {
        // Killing chromedriver does not end its browser.
        if let Some(pid) = self.browser.take() {
            let _gone = kill_process(pid, Signal::KILL);
        }
    }
}
