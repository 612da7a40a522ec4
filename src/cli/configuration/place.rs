//! Where a value stands in a YAML file.

use std::path::PathBuf;
use std::rc::Rc;

use portcullis_foreign::yaml::Document;
use portcullis_model::text::shown_path;

struct SourceFile {
    path: PathBuf,
    document: Document,
}

/// A value in a file.
#[derive(Clone)]
pub(super) struct Place {
    source: Rc<SourceFile>,
    /// The way to the value, such as `authenticators[0].settings`.
    path: String,
}

impl Place {
    /// The place of a whole document.
    pub(super) fn root(path: PathBuf, document: Document) -> Self {
        Self {
            source: Rc::new(SourceFile { path, document }),
            path: String::new(),
        }
    }

    pub(super) fn key(&self, name: &str) -> Self {
        let dot = if self.path.is_empty() || name.is_empty() || name.starts_with('[') {
            ""
        } else {
            "."
        };
        Self {
            source: self.source.clone(),
            path: format!("{}{dot}{name}", self.path),
        }
    }

    pub(super) fn item(&self, at: usize) -> Self {
        self.key(&format!("[{at}]"))
    }

    /// A file that the value names.
    pub(super) fn beside(&self, name: &str) -> PathBuf {
        self.source.path.with_file_name("").join(name)
    }

    /// The comment that directly follows this value, if the value has no quotes.
    pub(super) fn comment_after(&self, value: &str) -> Option<&str> {
        self.source.document.comment_after(&self.path, value)
    }

    /// `FILE:LINE`
    pub(super) fn line(&self) -> String {
        let SourceFile { path: file, document } = &*self.source;
        // Settings can also stand beside the other fields of their authenticator.
        let flat_path = self.path.replacen("].settings.", "].", 1);
        let nested = document.line_of(&self.path);
        let found = if nested.path.contains("].settings") {
            nested
        } else {
            document.line_of(&flat_path)
        };
        format!("{}:{}", shown_path(file), found.number)
    }

    pub(super) fn mistake(&self, why: &str) -> String {
        let field = if self.path.is_empty() {
            String::new()
        } else {
            format!("`{}`: ", self.path)
        };
        format!("{}: {field}{why}", self.line())
    }
}
