//! Accessibility checks that axe does not do: structure, names, target sizes and focus order.

#![expect(
    clippy::indexing_slicing,
    reason = "indexing a missing member of a JSON value returns null"
)]

use std::time::Instant;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use thirtyfour::Key;

use super::window::Browser;

const STRUCTURE: &str = include_str!("structure.js");
/// Roles that need a name.
const NAMED: &[&str] = &[
    "button",
    "link",
    "textbox",
    "searchbox",
    "checkbox",
    "radio",
    "combobox",
    "switch",
    "spinbutton",
    "DisclosureTriangle",
    "option",
    "dialog",
    "region",
    "progressbar",
    "image",
];
/// More focus stops than any page has.
const MAX_STOPS: usize = 400;
const STOP: &str = "
    const at = document.activeElement;
    if (!at || at === document.body) return null;
    const box = at.getBoundingClientRect();
    const style = getComputedStyle(at);
    
    const visible = Math.min(box.bottom, innerHeight) - Math.max(box.top, 0);
    at.dataset.stops = Number(at.dataset.stops ?? 0) + 1;
    return {
      name: `<${at.tagName.toLowerCase()}> ${(at.getAttribute('aria-label') ?? at.id ?? '')} ${at.textContent.trim().slice(0, 30)}`,
      outline: style.outlineStyle === 'none' ? 0 : parseFloat(style.outlineWidth),
      visible_height: visible, height: box.height, is_repeated: at.dataset.stops > 1,
    };";

/// Returns all structural errors of the current page. `has_navigation`: the page must have a header and a navigation.
pub async fn structure_errors(browser: &Browser, has_navigation: bool) -> Result<Vec<String>> {
    let mut errors: Vec<String> =
        serde_json::from_value(browser.run_script(STRUCTURE, vec![has_navigation.into()]).await?)?;
    let tree = browser.devtools("Accessibility.getFullAXTree", json!({})).await?;
    let nodes = tree["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let unnamed = nodes.iter().filter(|node| {
        let role = node["role"]["value"].as_str().unwrap_or_default();
        let name = node["name"]["value"].as_str().unwrap_or_default();
        node["ignored"] != true && NAMED.contains(&role) && name.trim().is_empty()
    });
    errors.extend(unnamed.map(|node| format!("a {} has no name", node["role"]["value"].as_str().unwrap_or_default())));
    Ok(errors)
}

/// One stop in the tab order.
#[derive(Clone, Debug, Deserialize)]
pub struct FocusStop {
    /// Name of the element.
    pub name: String,
    /// Width of the focus outline.
    pub outline: f64,
    /// Visible height.
    pub visible_height: f64,
    /// Full height.
    pub height: f64,
    is_repeated: bool,
}

/// Presses Tab until the focus returns to the start. Fails if it never does.
pub async fn tab_through(browser: &Browser) -> Result<Vec<FocusStop>> {
    let started = Instant::now();
    browser
        .run_script("document.activeElement?.blur(); window.scrollTo(0, 0)", vec![])
        .await?;
    let mut stops = Vec::new();
    loop {
        browser.type_keys(Key::Tab + "").await?;
        let stop = browser.run_script(STOP, vec![]).await?;
        if stop == Value::Null {
            return Ok(stops);
        }
        let stop: FocusStop = serde_json::from_value(stop)?;
        if stop.is_repeated {
            return Ok(stops);
        }
        stops.push(stop);
        ensure!(
            stops.len() < MAX_STOPS,
            "the focus has not returned to the start after {} stops and {:?}",
            stops.len(),
            started.elapsed()
        );
    }
}
