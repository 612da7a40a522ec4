//! A cluster, accounts and a browser for one test.

use std::any::{Any, type_name};
use std::fs;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use futures_util::FutureExt as _;
use portcullis::wire::Client;
use portcullis::wire::pb::v1::Role;

use super::web_client::WebClient;
use super::window::Browser;
use crate::calls;
use crate::cluster::{Cluster, Options};

/// Password of every account.
pub const PASSWORD: &str = "correct horse battery";

/// Name of the account with this role.
pub const fn account_name(role: Role) -> &'static str {
    match role {
        Role::Admin => "ada",
        Role::Editor => "edgar",
        _ => "vera",
    }
}

/// Cluster and browser of one test.
#[derive(Debug)]
pub struct BrowserTest {
    pub cluster: Cluster,
    pub browser: Browser,
}

impl BrowserTest {
    /// URL of a page on a node.
    pub fn url(&self, node: u64, path: &str) -> Result<String> {
        Ok(format!("http://{}{path}", self.cluster.node(node)?.http))
    }

    /// Opens a page of a node.
    pub async fn open(&self, node: u64, path: &str) -> Result<()> {
        self.browser.open(&self.url(node, path)?).await
    }

    /// gRPC client of the first node with the admin key.
    pub async fn admin_client(&self) -> Result<Client> {
        self.cluster.client(1).await
    }

    /// An HTTP client that is signed in at the first node with this role. Creates the account if it is missing.
    pub async fn web_client(&self, role: Role) -> Result<WebClient> {
        calls::ensure_account(&self.admin_client().await?, account_name(role), role, PASSWORD).await?;
        WebClient::new(self.url(1, "")?)?
            .sign_in(account_name(role), PASSWORD)
            .await
    }

    /// Signs the browser in with this role, on every node.
    pub async fn sign_in(&self, role: Role) -> Result<WebClient> {
        let web_client = self.web_client(role).await?;
        self.share_session(&self.browser, &web_client).await?;
        self.cluster.agree().await?;
        Ok(web_client)
    }

    /// Opens a second browser with the same session.
    pub async fn second_browser(&self, web_client: &WebClient) -> Result<Browser> {
        let browser = Browser::start().await?;
        self.share_session(&browser, web_client).await?;
        Ok(browser)
    }

    /// Gives a browser the session of an HTTP client.
    pub async fn share_session(&self, browser: &Browser, web_client: &WebClient) -> Result<()> {
        browser.set_session(&self.url(1, "/")?, web_client.session()).await
    }

    /// Runs one part of a test that shares its cluster and browser with other parts. The browser is signed out and reset afterwards;
    /// the cluster keeps what the part has created.
    pub async fn part<F: AsyncFnOnce(&mut Self) -> Result<()>>(&mut self, steps: F) -> Result<()> {
        steps(self).await.with_context(|| format!("in {}", type_name::<F>()))?;
        let reset = self.browser.reset().await;
        reset.with_context(|| format!("after {}", type_name::<F>()))
    }

    async fn save_artifacts(&self) -> Result<PathBuf> {
        let folder = artifact_folder();
        fs::create_dir_all(&folder)?;
        for id in self.cluster.ids() {
            fs::write(folder.join(format!("node-{id}.log")), self.cluster.node(id)?.log())?;
        }
        self.browser.save_artifacts(&folder).await?;
        Ok(folder)
    }
}

/// Runs a test on a new cluster. A failure leaves a screenshot, the page and the logs in `target/browser/TEST/`.
pub async fn run_browser_test(options: Options, steps: impl AsyncFnOnce(&mut BrowserTest) -> Result<()>) -> Result<()> {
    let (cluster, browser) = tokio::try_join!(options.start(), Browser::start())?;
    run_browser_test_on(cluster, browser, steps).await
}

/// Like [`run_browser_test`], with a cluster that the test has started.
pub async fn run_browser_test_on(
    cluster: Cluster,
    browser: Browser,
    steps: impl AsyncFnOnce(&mut BrowserTest) -> Result<()>,
) -> Result<()> {
    let mut test = BrowserTest { cluster, browser };
    let result = AssertUnwindSafe(steps(&mut test)).catch_unwind().await;
    let result = result.unwrap_or_else(|panic| Err(anyhow!("{}", panic_message(&*panic))));
    if let Err(error) = result {
        let saved = test.save_artifacts().await;
        let _console_errors = test.browser.close().await;
        return Err(match saved {
            Ok(folder) => error.context(format!("see {}", folder.display())),
            Err(not_saved) => error.context(format!("the screenshot and logs were not saved: {not_saved:#}")),
        });
    }
    test.browser.close().await?;
    test.cluster.passed()
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| "the test panicked".to_owned())
}

/// `target/browser/TEST/`.
fn artifact_folder() -> PathBuf {
    let test = std::env::var("NEXTEST_TEST_NAME").ok();
    let test = test.or_else(|| std::thread::current().name().map(str::to_owned));
    let test = test.unwrap_or_else(|| "unnamed".to_owned()).replace("::", "-");
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../target/browser")
        .join(test)
}
