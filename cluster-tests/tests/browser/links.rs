//! Follows all links with each role.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::auth_server::AuthServer;
use cluster_tests::browser::{BrowserTest, run_browser_test};
use cluster_tests::calls::create_user;
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::Role;
use serde::Deserialize;

use super::fixtures::{BUILT_IN_NAME, DATABASE, add_http, empty_server};

const READ_PAGE: &str = "
    const isVisible = (element) => element.checkVisibility();
    const hrefs = (selector) => [...document.querySelectorAll(selector)].map((link) => link.getAttribute('href'));
    return {
      status: performance.getEntriesByType('navigation')[0].responseStatus,
      title: document.title,
      headings: [...document.querySelectorAll('h1')].filter(isVisible).map((heading) => heading.textContent),
      breadcrumbs: hrefs('nav.crumbs a'),
      current_links: document.querySelectorAll('nav.main [aria-current]').length,
      links: hrefs('a[href]'),
    };";
/// Paths for monitoring, which are not pages.
const MONITORING: &[&str] = &["/healthz", "/readyz", "/metrics"];

#[derive(Debug, Deserialize)]
struct PageContent {
    status: u16,
    title: String,
    headings: Vec<String>,
    breadcrumbs: Vec<String>,
    current_links: usize,
    links: Vec<String>,
}

impl PageContent {
    fn check(&self, path: &str) -> Result<()> {
        ensure!(
            self.status == 200 || self.status == 403,
            "the status is {}",
            self.status
        );
        let [heading] = self.headings.as_slice() else {
            anyhow::bail!("the headings are {:?}", self.headings);
        };
        ensure!(
            self.title.starts_with(heading.as_str()),
            "the title is {:?}, the heading {heading:?}",
            self.title
        );
        if self.status == 403 {
            return Ok(());
        }
        ensure!(
            self.current_links == 1 || path.starts_with("/account"),
            "{} links of the navigation are marked as current",
            self.current_links
        );
        let depth = path
            .split('?')
            .next()
            .unwrap_or(path)
            .trim_matches('/')
            .split('/')
            .count();
        let is_subpage = depth > 1 && !path.starts_with("/changes/events") && heading != "Users";
        ensure!(
            !is_subpage || !self.breadcrumbs.is_empty(),
            "the page has no breadcrumb"
        );
        Ok(())
    }
}

/// Follows all links. Returns paths with status codes.
async fn follow_all_links(test: &BrowserTest) -> Result<BTreeMap<String, u16>> {
    let starts = [
        "/authenticators",
        "/users",
        "/try",
        "/cluster",
        "/operators",
        "/settings",
        "/account",
        "/help",
    ];
    let mut waiting: VecDeque<String> = starts.map(str::to_owned).into();
    let mut known: BTreeSet<String> = waiting.iter().cloned().collect();
    let mut pages = BTreeMap::new();
    while let Some(path) = waiting.pop_front() {
        test.open(1, &path).await?;
        let page: PageContent = serde_json::from_value(test.browser.run_script(READ_PAGE, vec![]).await?)?;
        page.check(&path).with_context(|| format!("the page {path}"))?;
        let console = test.browser.check_console().await;
        console.with_context(|| format!("the page {path}"))?;
        pages.insert(path, page.status);
        for link in page.links {
            let link = link.split('#').next().unwrap_or_default().to_owned();
            let is_page = link.starts_with('/') && !MONITORING.contains(&&*link) && !link.contains(".csv");
            if is_page && known.insert(link.clone()) {
                waiting.push_back(link);
            }
        }
    }
    Ok(pages)
}

/// Follows all links with this role. Fails if there are fewer pages than expected.
async fn check_links(test: &mut BrowserTest, role: Role, min_pages: usize) -> Result<()> {
    let web_client = test.sign_in(role).await?;
    test.browser.allow_in_console("status of 403");
    let pages = follow_all_links(test).await?;
    ensure!(pages.len() >= min_pages, "only {} pages: {pages:?}", pages.len());
    let template = |kind: &str| format!("{DATABASE}/users/import/template.csv?kind={kind}");
    for path in MONITORING
        .iter()
        .map(|path| (*path).to_owned())
        .chain(["plain", "hash"].map(template))
    {
        let response = web_client.get(&path).await?;
        ensure!(response.status == 200, "{path}: {}", response.status);
    }
    Ok(())
}

async fn create_example_data(test: &BrowserTest) -> Result<AuthServer> {
    let client = test.admin_client().await?;
    let server = empty_server().await?;
    add_http(&client, "remote", &server.url()).await?;
    create_user(&client, "device 1/ä", "secret").await?;
    Ok(server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_can_follow_every_link_and_see_why_controls_are_disabled() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        let _server = create_example_data(test).await?;
        test.part(async |test: &mut BrowserTest| check_links(test, Role::Viewer, 20).await)
            .await?;
        test.part(viewers_see_disabled_controls_with_a_reason).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn editors_and_admins_can_follow_every_link() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        let _server = create_example_data(test).await?;
        for role in [Role::Editor, Role::Admin] {
            test.part(async |test: &mut BrowserTest| check_links(test, role, 40).await)
                .await?;
        }
        Ok(())
    })
    .await
}

async fn viewers_see_disabled_controls_with_a_reason(test: &mut BrowserTest) -> Result<()> {
    create_user(&test.admin_client().await?, "device-1", "secret").await?;
    test.sign_in(Role::Viewer).await?;
    let user = format!("{DATABASE}/users/device-1");
    let settings = format!("{DATABASE}/settings");
    for (page, role, control) in [
        ("/authenticators", "link", "Add authenticator"),
        ("/authenticators", "switch", BUILT_IN_NAME),
        (DATABASE, "button", "Reset counters"),
        (&*settings, "button", "Save settings"),
        (&*user, "button", "Disable"),
        ("/permissions", "link", "Add group"),
        (&*user, "button", "Delete"),
        ("/cluster", "button", "Take a snapshot here"),
        ("/settings", "button", "Save settings"),
    ] {
        test.open(1, page).await?;
        test.browser
            .run_script(
                "for (const menu of document.querySelectorAll('.head .menu')) menu.open = true",
                vec![],
            )
            .await?;
        let element = test.browser.find(role, control).await?;
        let needed = if ["/cluster", "/settings"].contains(&page) {
            "admins"
        } else {
            "editors and admins"
        };
        ensure!(element.is("disabled"), "{control} of {page} is enabled");
        let reason = format!("Only {needed} can do this.");
        ensure!(
            element.description == reason,
            "the description of {control} on {page} is {:?}",
            element.description
        );
    }
    Ok(())
}
