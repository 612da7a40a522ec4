//! A browser window: navigation, elements, appearance and console.

#![expect(
    clippy::indexing_slicing,
    reason = "indexing a missing member of a JSON value returns null"
)]

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use thirtyfour::error::{WebDriverError, WebDriverErrorInner};
use thirtyfour::{By, WebDriver};

use super::chrome_process::ChromeProcess;
use super::element::PageElement;
use crate::wait::wait_for_page;

/// A message closes itself after 8 seconds. A test on a busy machine could miss it.
const KEEP_MESSAGES: &str = "{
    const later = setTimeout;
    window.setTimeout = (callback, delay) => callback.name === 'expire' ? window.expireMessage = callback : later(callback, delay);
}";

/// Theme and width of the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Viewport {
    /// `light` or `dark`.
    pub theme: &'static str,
    /// Width in CSS pixels.
    pub width: u32,
}

/// A browser window with its own profile.
#[derive(Debug)]
pub struct Browser {
    driver: WebDriver,
    process: ChromeProcess,
    allowed_messages: Vec<&'static str>,
    injected_scripts: Vec<Value>,
}

impl Browser {
    /// Starts a browser.
    pub async fn start() -> Result<Self> {
        Self::start_with(&[]).await
    }

    /// Starts a browser with this default font size; the usual one is 16 pixels.
    pub async fn with_font_size(pixels: u32) -> Result<Self> {
        Self::start_with(&[&format!("--blink-settings=defaultFontSize={pixels}")]).await
    }

    async fn start_with(flags: &[&str]) -> Result<Self> {
        let (process, driver) = ChromeProcess::start(flags).await?;
        driver
            .cdp()
            .send_raw(
                "Page.addScriptToEvaluateOnNewDocument",
                json!({ "source": KEEP_MESSAGES }),
            )
            .await?;
        Ok(Self {
            driver,
            process,
            allowed_messages: Vec::new(),
            injected_scripts: Vec::new(),
        })
    }

    /// The WebDriver session, for everything else.
    pub fn driver(&self) -> &WebDriver {
        &self.driver
    }

    /// Sends a command of the DevTools protocol.
    pub async fn devtools(&self, method: &str, parameters: Value) -> Result<Value> {
        let result = self.driver.cdp().send_raw(method, parameters).await;
        result.with_context(|| format!("the DevTools command {method} failed"))
    }

    /// Runs a JavaScript function body in the page.
    pub async fn run_script(&self, script: &str, arguments: Vec<Value>) -> Result<Value> {
        Ok(self.driver.execute(script, arguments).await?.json().clone())
    }

    /// Opens a URL.
    pub async fn open(&self, url: &str) -> Result<()> {
        self.driver
            .goto(url)
            .await
            .with_context(|| format!("cannot open {url}"))
    }

    /// Path and query of the current page.
    pub async fn path(&self) -> Result<String> {
        let url = self.driver.current_url().await?;
        Ok(url
            .query()
            .map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path())))
    }

    /// Waits until the current page has this path; ignores the query.
    pub async fn wait_for_path(&self, path: &str) -> Result<()> {
        wait_for_page(&format!("the page {path}"), async || {
            let current = self.path().await?;
            ensure!(current.split('?').next() == Some(path), "the current page is {current}");
            Ok(Some(()))
        })
        .await
    }

    // ---- elements

    /// Waits for the only element with this role and name.
    pub async fn find(&self, role: &str, name: &str) -> Result<PageElement> {
        wait_for_page(&format!("the {role} `{name}`"), async || {
            let mut found = self.find_all(role, name).await?;
            self.require_loaded().await?;
            ensure!(
                found.len() == 1,
                "{} elements have the role {role} and the name `{name}`",
                found.len()
            );
            Ok(found.pop())
        })
        .await
    }

    /// Waits for the only element with this role whose name starts with `prefix`.
    pub async fn find_by_prefix(&self, role: &str, prefix: &str) -> Result<PageElement> {
        wait_for_page(&format!("the {role} `{prefix}…`"), async || {
            let mut found = self.all_with_role(role).await?;
            found.retain(|element| element.name.starts_with(prefix));
            self.require_loaded().await?;
            ensure!(
                found.len() == 1,
                "{} elements have the role {role} and a name that starts with `{prefix}`",
                found.len()
            );
            Ok(found.pop())
        })
        .await
    }

    /// Elements exist before the scripts of their page have run.
    async fn require_loaded(&self) -> Result<()> {
        let state = self.run_script("return document.readyState", vec![]).await?;
        ensure!(state == "complete", "the page is still loading");
        Ok(())
    }

    /// Returns all current elements with this role and name.
    pub async fn find_all(&self, role: &str, name: &str) -> Result<Vec<PageElement>> {
        PageElement::all(&self.driver, None, role, Some(name)).await
    }

    /// Returns all current elements with this role.
    pub async fn all_with_role(&self, role: &str) -> Result<Vec<PageElement>> {
        PageElement::all(&self.driver, None, role, None).await
    }

    /// Returns all elements with this role within an element.
    pub async fn all_within(&self, element: &PageElement, role: &str) -> Result<Vec<PageElement>> {
        PageElement::all(&self.driver, Some(element.node()), role, None).await
    }

    /// Whether an element with this role and name exists now.
    pub async fn has(&self, role: &str, name: &str) -> Result<bool> {
        Ok(!self.find_all(role, name).await?.is_empty())
    }

    /// Text of the main part of the page.
    pub async fn text(&self) -> Result<String> {
        self.text_of("main").await
    }

    /// Waits until the page shows this text.
    pub async fn wait_for_text(&self, text: &str) -> Result<()> {
        // WebDriver takes eight times as long to find the visible text, so it is asked only after a change.
        let script = "return document.querySelector('main').innerText";
        let mut checked = Value::Null;
        wait_for_page(&format!("the page to show `{text}`"), async || {
            let current = self.run_script(script, vec![]).await?;
            if current == checked {
                return Ok(None);
            }
            let shown = self.text().await?;
            checked = current;
            ensure!(shown.contains(text), "the page shows `{shown}`");
            Ok(Some(()))
        })
        .await
    }

    /// Text of the element with this CSS selector.
    pub async fn text_of(&self, selector: &str) -> Result<String> {
        on_current_page(async || Ok(self.driver.find(By::Css(selector)).await?.text().await?)).await
    }

    /// Last message of the live region for screen readers.
    pub async fn announcement(&self) -> Result<String> {
        let script = "return document.getElementById('spoken').textContent";
        let message = self.run_script(script, vec![]).await?;
        Ok(message.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the live region contains this text.
    pub async fn wait_for_announcement(&self, text: &str) -> Result<()> {
        wait_for_page(&format!("the announcement `{text}`"), async || {
            let message = self.announcement().await?;
            ensure!(message.contains(text), "the last announcement is `{message}`");
            Ok(Some(()))
        })
        .await
    }

    // ---- actions

    /// Clicks the element with this role and name.
    pub async fn click(&self, role: &str, name: &str) -> Result<()> {
        on_current_page(async || self.find(role, name).await?.click().await).await
    }

    /// Clicks the element with this role whose name starts with `prefix`.
    pub async fn click_by_prefix(&self, role: &str, prefix: &str) -> Result<()> {
        on_current_page(async || self.find_by_prefix(role, prefix).await?.click().await).await
    }

    /// Clicks the button with this name.
    pub async fn click_button(&self, button: &str) -> Result<()> {
        self.click("button", button).await
    }

    /// Clicks the button with this name and waits for the next page, or for the answer within this page.
    pub async fn submit(&self, button: &str) -> Result<()> {
        let is_old = "(document.getElementById('answer') ?? document).isOld";
        self.find("button", button).await?;
        self.run_script(&format!("{is_old} = true"), vec![]).await?;
        self.click_button(button).await?;
        wait_for_page("the response to the form", async || {
            Ok((self.run_script(&format!("return {is_old}"), vec![]).await? != true).then_some(()))
        })
        .await
    }

    /// Clicks the link with this name.
    pub async fn click_link(&self, link: &str) -> Result<()> {
        self.click("link", link).await
    }

    /// Selects the file that the page uploads.
    pub async fn choose_file(&self, file: &Path) -> Result<()> {
        let field = self.driver.find(By::Css("input[type=file]")).await?;
        let path = file.to_str().context("the path is not UTF-8")?;
        Ok(field.send_keys(path).await?)
    }

    /// Fills in the field with this name.
    pub async fn fill(&self, field: &str, text: &str) -> Result<()> {
        on_current_page(async || self.find("textbox", field).await?.fill(text).await).await
    }

    /// Selects an option of the list with this name.
    pub async fn select_option(&self, list: &str, option: &str) -> Result<()> {
        self.find("combobox", list).await?.select_option(option).await
    }

    /// Reloads the page.
    pub async fn reload(&self) -> Result<()> {
        Ok(self.driver.refresh().await?)
    }

    /// Types into the focused element.
    pub async fn type_keys(&self, keys: impl Into<thirtyfour::TypingData>) -> Result<()> {
        Ok(self.driver.action_chain().send_keys(keys).perform().await?)
    }

    /// Name of the focused element, from its label or text.
    pub async fn focused_name(&self) -> Result<String> {
        let script = "const at = document.activeElement; return at.getAttribute('aria-label') ?? at.labels?.[0]?.textContent ?? at.textContent";
        let name = self.run_script(script, vec![]).await?;
        Ok(name.as_str().unwrap_or_default().trim().to_owned())
    }

    // ---- emulation

    /// Switches JavaScript on or off.
    pub async fn enable_javascript(&self, enabled: bool) -> Result<()> {
        self.devtools("Emulation.setScriptExecutionDisabled", json!({ "value": !enabled }))
            .await?;
        Ok(())
    }

    /// Sets theme and width.
    pub async fn set_viewport(&self, viewport: Viewport) -> Result<()> {
        self.set_media_features(&[("prefers-color-scheme", viewport.theme)])
            .await?;
        let size = json!({ "width": viewport.width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", size).await?;
        Ok(())
    }

    /// Sets CSS media features such as `prefers-reduced-motion`.
    pub async fn set_media_features(&self, features: &[(&str, &str)]) -> Result<()> {
        let features: Vec<_> = features
            .iter()
            .map(|(name, value)| json!({ "name": name, "value": value }))
            .collect();
        self.devtools("Emulation.setEmulatedMedia", json!({ "features": features }))
            .await?;
        Ok(())
    }

    /// Sets a session cookie.
    pub async fn set_session(&self, url: &str, cookie: &str) -> Result<()> {
        let (name, value) = cookie.split_once('=').context("not a cookie")?;
        let cookie = json!({
            "name": name, "value": value, "url": url, "path": "/", "secure": true, "httpOnly": true, "sameSite": "Lax",
        });
        let set = self.devtools("Network.setCookie", cookie).await?;
        ensure!(set["success"] == true, "the browser did not store the session cookie");
        Ok(())
    }

    /// Runs a script in each page that is opened from now on, before the scripts of the page.
    pub async fn run_in_new_pages(&mut self, script: &str) -> Result<()> {
        let parameters = json!({ "source": script });
        let added = self
            .devtools("Page.addScriptToEvaluateOnNewDocument", parameters)
            .await?;
        self.injected_scripts.push(added["identifier"].clone());
        Ok(())
    }

    /// Switches off the Content-Security-Policy of all pages.
    pub async fn bypass_content_policy(&self, bypass: bool) -> Result<()> {
        self.devtools("Page.setBypassCSP", json!({ "enabled": bypass })).await?;
        Ok(())
    }

    /// Deletes all cookies, which signs the browser out.
    pub async fn clear_cookies(&self) -> Result<()> {
        self.devtools("Network.clearBrowserCookies", json!({})).await?;
        Ok(())
    }

    /// Restores the state of a new browser: an empty page, no cookies, no emulation. Fails if the console has unexpected messages.
    pub(super) async fn reset(&mut self) -> Result<()> {
        self.enable_javascript(true).await?;
        // A page with a changed form would ask whether to leave. Some pages have no storage.
        let leave = "
            addEventListener('beforeunload', (event) => event.stopImmediatePropagation(), true);
            try { sessionStorage.clear(); localStorage.clear(); } catch {}";
        self.run_script(leave, vec![]).await?;
        for identifier in std::mem::take(&mut self.injected_scripts) {
            let parameters = json!({ "identifier": identifier });
            self.devtools("Page.removeScriptToEvaluateOnNewDocument", parameters)
                .await?;
        }
        self.open("about:blank").await?;
        self.check_console().await?;
        self.allowed_messages.clear();
        self.clear_cookies().await?;
        self.bypass_content_policy(false).await?;
        self.set_media_features(&[]).await?;
        self.devtools("Emulation.clearDeviceMetricsOverride", json!({})).await?;
        Ok(())
    }

    // ---- console and files

    /// Allows console messages that contain this text.
    pub fn allow_in_console(&mut self, text: &'static str) {
        self.allowed_messages.push(text);
    }

    /// Returns new errors, warnings and Content-Security-Policy violations of the console.
    pub async fn console_errors(&self) -> Result<Vec<String>> {
        let entries = self.driver.browser_log().await?.into_iter();
        let errors = entries.filter(|entry| ["SEVERE", "WARNING"].contains(&entry.level.as_str()));
        let allowed = self.allowed_messages.iter();
        let unexpected = errors.filter(|entry| !allowed.clone().any(|text| entry.message.contains(text)));
        Ok(unexpected
            .map(|entry| {
                format!(
                    "{} ({}): {}",
                    entry.level,
                    entry.source.unwrap_or_default(),
                    entry.message
                )
            })
            .collect())
    }

    /// Saves a screenshot.
    pub async fn save_screenshot(&self, file: &Path) -> Result<()> {
        Ok(self.driver.screenshot(file).await?)
    }

    /// Folder for downloads.
    pub fn downloads(&self) -> PathBuf {
        self.process.downloads()
    }

    /// Saves screenshot, page source and console log of a failed test.
    pub(super) async fn save_artifacts(&self, folder: &Path) -> Result<()> {
        std::fs::write(folder.join("chromedriver.log"), self.process.log())?;
        self.save_screenshot(&folder.join("page.png")).await?;
        let page = format!(
            "<!-- {} -->\n{}",
            self.driver.current_url().await?,
            self.driver.source().await?
        );
        std::fs::write(folder.join("page.html"), page)?;
        Ok(())
    }

    /// Closes the window. Fails if the console has unexpected messages.
    pub async fn close(self) -> Result<()> {
        let console = self.check_console().await;
        self.driver.clone().quit().await?;
        self.process.end().await?;
        console
    }

    /// Fails if the console has unexpected messages.
    pub async fn check_console(&self) -> Result<()> {
        let errors = self.console_errors().await?;
        ensure!(errors.is_empty(), "errors in the console:\n{}", errors.join("\n"));
        Ok(())
    }
}

/// Finds and uses an element. Repeats both if a live page has reloaded in between; the action has then not happened.
async fn on_current_page<T>(action: impl AsyncFn() -> Result<T>) -> Result<T> {
    let is_replaced = |error: &WebDriverError| {
        matches!(
            error.as_inner(),
            WebDriverErrorInner::StaleElementReference(_) | WebDriverErrorInner::NoSuchElement(_)
        ) || error.to_string().contains("does not belong to the document")
    };
    for _ in 0..3 {
        match action().await {
            Err(error) if error.downcast_ref().is_some_and(is_replaced) => {}
            result => return result,
        }
    }
    action().await
}
