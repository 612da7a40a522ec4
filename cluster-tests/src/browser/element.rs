//! Elements of a page, found by ARIA role and name, as assistive technology finds them.

#![expect(
    clippy::indexing_slicing,
    reason = "indexing a missing member of a JSON value returns null"
)]

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use thirtyfour::cdp::Cdp;
use thirtyfour::components::SelectElement;
use thirtyfour::{By, WebDriver, WebElement};

/// An element with a role and a name.
#[derive(Clone, Debug)]
pub struct PageElement {
    /// Accessible name.
    pub name: String,
    /// Accessible description, such as help text or an error.
    pub description: String,
    /// Its value.
    pub value: String,
    properties: BTreeMap<String, Value>,
    node: i64,
    element: WebElement,
}

impl PageElement {
    /// Finds all elements with this role, within a node or on the whole page.
    pub(super) async fn all(
        driver: &WebDriver,
        scope: Option<i64>,
        role: &str,
        name: Option<&str>,
    ) -> Result<Vec<Self>> {
        // Reads the whole accessibility tree: a query during a page change crashes Chromium's tab.
        let tree = driver.cdp().send_raw("Accessibility.getFullAXTree", json!({})).await?;
        let nodes = tree["nodes"].as_array().context("no nodes")?;
        let scope = scope.map(|scope| ids_within(nodes, scope));
        let matches = |node: &&Value| {
            node["ignored"] != true
                && node["role"]["value"] == role
                && name.is_none_or(|name| node["name"]["value"] == name)
                && scope
                    .as_ref()
                    .is_none_or(|scope| node["nodeId"].as_str().is_some_and(|id| scope.contains(id)))
        };
        let found: Vec<&Value> = nodes.iter().filter(matches).collect();
        if found.is_empty() {
            return Ok(Vec::new());
        }
        // chromedriver's element references end with the backend node id.
        let html = driver.find(By::Css("html")).await?.to_json()?;
        let (key, reference) = html
            .as_object()
            .and_then(|html| html.iter().next())
            .context("no reference")?;
        let reference = reference.as_str().context("no reference")?;
        let (document, _) = reference.rsplit_once('.').context("not the reference of a node")?;
        let element = |node: &&Value| {
            let number = node["backendDOMNodeId"].as_i64()?;
            let reference = json!({ key: format!("{document}.{number}") });
            let element = WebElement::from_json(reference, driver.handle().clone()).ok()?;
            Some(Self::new(node, number, element))
        };
        Ok(found.iter().filter_map(element).collect())
    }

    fn new(node: &Value, number: i64, element: WebElement) -> Self {
        let text = |field: &str| match &node[field]["value"] {
            Value::String(text) => text.clone(),
            Value::Null => String::new(),
            other => other.to_string(),
        };
        let properties = node["properties"].as_array().map(Vec::as_slice).unwrap_or_default();
        let property = |item: &Value| Some((item["name"].as_str()?.to_owned(), item["value"]["value"].clone()));
        Self {
            name: text("name"),
            description: text("description"),
            value: text("value"),
            properties: properties.iter().filter_map(property).collect(),
            node: number,
            element,
        }
    }

    pub(super) fn node(&self) -> i64 {
        self.node
    }

    /// The WebDriver element.
    pub fn element(&self) -> &WebElement {
        &self.element
    }

    /// Whether an accessibility property is true: `disabled`, `focused`, `checked`, `pressed`, `expanded`, `invalid`, `required`.
    pub fn is(&self, property: &str) -> bool {
        match self.properties.get(property) {
            Some(Value::Bool(flag)) => *flag,
            Some(Value::String(text)) => text == "true",
            _ => false,
        }
    }

    /// Clicks the element.
    pub async fn click(&self) -> Result<()> {
        self.element.scroll_into_view().await?;
        let clicked = self.element.click().await;
        clicked.with_context(|| format!("cannot click `{}`", self.name))?;
        // A click can cause a navigation that begins a moment later, and WebDriver waits only for one that has begun. This fails if
        // the navigation ends the script.
        let _ = self.element.handle().execute("return null", vec![]).await;
        Ok(())
    }

    /// Replaces the text of the field as pasting does. WebDriver's commands to clear and to type take ten times as long.
    pub async fn fill(&self, text: &str) -> Result<()> {
        let select = "
            const [field] = arguments;
            field.focus();
            field.select();
            return document.activeElement === field && !field.readOnly";
        let session = self.element.handle();
        let is_editable = session.execute(select, vec![self.element.to_json()?]).await?;
        ensure!(
            *is_editable.json() == true,
            "`{}` is hidden, disabled or read-only",
            self.name
        );
        let devtools = Cdp::new(session.clone());
        devtools.send_raw("Input.insertText", json!({ "text": text })).await?;
        Ok(())
    }

    /// Types text or presses keys.
    pub async fn type_keys(&self, keys: impl Into<thirtyfour::TypingData>) -> Result<()> {
        Ok(self.element.send_keys(keys).await?)
    }

    /// Selects an option by its text.
    pub async fn select_option(&self, option: &str) -> Result<()> {
        let list = SelectElement::new(&self.element).await?;
        list.select_by_exact_text(option)
            .await
            .with_context(|| format!("`{}` has no option `{option}`", self.name))
    }

    /// Visible text.
    pub async fn text(&self) -> Result<String> {
        Ok(self.element.text().await?)
    }
}

/// Ids of all nodes below a node. `nodes` lists parents before children.
fn ids_within(nodes: &[Value], scope: i64) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for node in nodes {
        let parent = node["parentId"].as_str();
        let is_inside = parent.is_some_and(|parent| found.contains(parent)) || node["backendDOMNodeId"] == scope;
        if let Some(id) = node["nodeId"].as_str().filter(|_| is_inside) {
            found.insert(id);
        }
    }
    found
}
