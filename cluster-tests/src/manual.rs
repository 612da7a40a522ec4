//! Reads the pages of the manual, for the tests of its commands, examples and links.

mod comparison;
mod console;
mod terminal;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

pub use self::comparison::{OMISSION, OutputComparer};
pub use self::console::ConsoleStep;
pub use self::terminal::{Terminal, TerminalOutput};

/// The pages outside `docs`.
const OTHER_PAGES: [&str; 6] = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "deploy/mosquitto/README.md",
    "src/README.md",
];

/// The absolute path of a file of the repository.
pub fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// A Markdown file.
#[derive(Debug, Default)]
pub struct Page {
    /// Relative to the repository.
    pub path: String,
    pub markdown: String,
    pub blocks: Vec<CodeBlock>,
    /// Code in running text.
    pub spans: Vec<String>,
    /// The names by which links find the headings.
    pub anchors: Vec<String>,
    pub links: Vec<String>,
    pub pictures: Vec<String>,
}

/// Code between fences.
#[derive(Debug)]
pub struct CodeBlock {
    /// The last `##` heading before it.
    pub section: String,
    /// The line of its first fence, counted from 1.
    pub line: usize,
    pub language: String,
    pub text: String,
}

impl Page {
    pub fn all() -> Result<Vec<Self>> {
        let mut paths = Vec::from(OTHER_PAGES.map(str::to_owned));
        for entry in fs::read_dir(in_repository("docs"))? {
            paths.push(format!("docs/{}", entry?.file_name().display()));
        }
        paths.retain(|path| path.ends_with(".md"));
        paths.sort();
        paths.iter().map(|path| Self::read(path)).collect()
    }

    pub fn read(path: &str) -> Result<Self> {
        let markdown = fs::read_to_string(in_repository(path)).with_context(|| format!("cannot read `{path}`"))?;
        Ok(Self::parse(path, &markdown))
    }

    pub fn parse(path: &str, markdown: &str) -> Self {
        let mut page = Self {
            path: path.to_owned(),
            markdown: markdown.to_owned(),
            ..Self::default()
        };
        // `text` starts again with each heading and each code block.
        let (mut section, mut language, mut text) = (String::new(), String::new(), String::new());
        for (event, bytes) in Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Heading { .. }) => text.clear(),
                Event::Start(Tag::CodeBlock(kind)) => {
                    text.clear();
                    language = match kind {
                        CodeBlockKind::Fenced(name) => name.into_string(),
                        CodeBlockKind::Indented => String::new(),
                    };
                }
                Event::Start(Tag::Link { dest_url, .. }) => page.links.push(dest_url.into_string()),
                Event::Start(Tag::Image { dest_url, .. }) => page.pictures.push(dest_url.into_string()),
                Event::Text(part) => text.push_str(&part),
                Event::Code(code) => {
                    text.push_str(&code);
                    page.spans.push(code.into_string());
                }
                Event::End(TagEnd::Heading(level)) => {
                    page.anchors.push(anchor(&text));
                    if level == HeadingLevel::H2 {
                        section.clone_from(&text);
                    }
                }
                Event::End(TagEnd::CodeBlock) => page.blocks.push(CodeBlock {
                    section: section.clone(),
                    line: markdown[..bytes.start].matches('\n').count() + 1,
                    language: language.clone(),
                    text: text.clone(),
                }),
                _ => {}
            }
        }
        page
    }

    /// All code of a section in one language.
    pub fn code(&self, section: &str, language: &str) -> String {
        let blocks = self.blocks.iter();
        blocks
            .filter(|block| block.section == section && block.language == language)
            .map(|block| block.text.as_str())
            .collect()
    }
}

/// The name that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_');
    heading
        .to_lowercase()
        .replace(' ', "-")
        .chars()
        .filter(is_kept)
        .collect()
}
