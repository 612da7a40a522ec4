//! Links and pictures.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::manual::{Page, in_repository};

const INDEX: &str = "docs/README.md";

#[test]
fn every_link_has_a_target_and_every_page_and_picture_is_used() -> Result<()> {
    let (pages, mut used, mut mistakes) = (Page::all()?, BTreeSet::new(), Vec::new());
    for page in &pages {
        for link in page.links.iter().chain(&page.pictures) {
            let (file, anchor) = link.split_once('#').unwrap_or((link.as_str(), ""));
            if file.starts_with("https://") {
                continue;
            }
            let path = resolve(&page.path, file);
            let has_anchor = |other: &Page| other.path == path && other.anchors.iter().any(|known| known == anchor);
            if !in_repository(&path).exists() || !anchor.is_empty() && !pages.iter().any(has_anchor) {
                mistakes.push(format!("{}: `{link}` leads nowhere", page.path));
            }
            if page.path == INDEX || page.pictures.contains(link) {
                used.insert(path);
            }
        }
    }
    for page in pages.iter().filter(|page| page.path.starts_with("docs/")) {
        if page.path != INDEX && !used.contains(&page.path) {
            mistakes.push(format!("{INDEX} does not list {}", page.path));
        }
    }
    for picture in fs::read_dir(in_repository("docs/pictures"))? {
        let path = format!("docs/pictures/{}", picture?.file_name().display());
        if !used.contains(&path) {
            mistakes.push(format!("no page shows {path}"));
        }
    }
    ensure!(mistakes.is_empty(), "\n{}", mistakes.join("\n"));
    Ok(())
}

/// The path in the repository that a link of a page means.
fn resolve(page: &str, file: &str) -> String {
    let mut parts: Vec<_> = page.split('/').collect();
    if !file.is_empty() {
        parts.pop();
    }
    for part in file.split('/') {
        match part {
            ".." => {
                parts.pop();
            }
            "" | "." => {}
            name => parts.push(name),
        }
    }
    parts.join("/")
}
