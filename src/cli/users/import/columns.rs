//! `--column`: reads the flags, and suggests them for a file.

use anyhow::{Context as _, ensure};
use portcullis_client::pb::v1::ImportPreview;
use portcullis_model::text::{non_empty, printable};
use portcullis_server::admin::attribute_name;

/// Reads `COLUMN=MEANING`. The name of a column can have an equals sign.
pub(super) fn column(text: &str) -> anyhow::Result<(String, String)> {
    let (name, meaning) = text
        .rsplit_once('=')
        .context("`=` is missing, as in `Region=attribute`")?;
    ensure!(!name.trim().is_empty(), "the name of the column is missing");
    Ok((name.to_owned(), meaning.to_owned()))
}

/// The flags that would use the unknown columns of a file, one on each line. `None` if it has no such column.
pub(super) fn suggestion(preview: &ImportPreview) -> Option<String> {
    let mut lines = Vec::new();
    // A node of release 0.4.0 guesses `ignore` for a column that could block users.
    for column in preview
        .columns
        .iter()
        .filter(|column| !column.guess.is_empty() && !column.may_restrict)
    {
        let has_own_name = column.guess == format!("attribute:{}", attribute_name(&column.name));
        let meaning = if has_own_name { "attribute" } else { &column.guess };
        lines.push(format!(
            "  --column {}",
            for_shell(&format!("{}={meaning}", column.name))
        ));
    }
    let mut paragraphs = Vec::new();
    if !lines.is_empty() {
        paragraphs.push(format!(
            "These options would fit the unknown columns:\n{}",
            lines.join(" \\\n")
        ));
    }
    let undecided = preview.columns.iter().filter(|column| column.may_restrict);
    let undecided: Vec<_> = undecided
        .map(|column| format!("  {}", printable(&column.name)))
        .collect();
    if !undecided.is_empty() {
        paragraphs.push(format!(
            "warning: these columns could block users, so they have no guess. Give each\n\
             the meaning enabled, disabled or expires_at, or ignore if it blocks no user:\n{}",
            undecided.join("\n")
        ));
    }
    non_empty(paragraphs.join("\n"))
}

fn for_shell(word: &str) -> String {
    let word = printable(word);
    if word
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "=_-.:".contains(letter))
    {
        return word.into_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::v1::ImportColumn;

    use super::{ImportPreview, suggestion};

    #[test]
    fn a_suggestion_can_be_pasted_into_a_shell() {
        let column = |(name, guess): (&str, &str)| ImportColumn {
            name: name.to_owned(),
            guess: guess.to_owned(),
            ..ImportColumn::default()
        };
        let columns = [("user", ""), ("Site", "attribute:site"), ("it's $(x)", "ignore")];
        let preview = ImportPreview {
            columns: columns.map(column).into(),
            ..ImportPreview::default()
        };
        let flags = suggestion(&preview).unwrap();
        assert!(
            flags.ends_with(":\n  --column Site=attribute \\\n  --column 'it'\\''s $(x)=ignore'"),
            "{flags}"
        );
    }
}
