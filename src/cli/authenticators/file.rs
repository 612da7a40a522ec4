//! Reads the JSON file of an authenticator: fields as in the API, or an authenticator object of EMQX.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use portcullis_client::pb::v1::Authenticator;
use portcullis_client::pb::v1::authenticator::OnFailure;
use portcullis_model::text::{JsonError, Syntax, parse_json};
use serde_json::{Map, Value};

use crate::cli::options::duration;
use crate::cli::terminal::input::read_text;

#[derive(Debug, Default)]
pub(super) struct AuthenticatorFile {
    pub(super) authenticator: Authenticator,
    /// The fields in the file that an update can change.
    pub(super) changes: Vec<String>,
}

impl AuthenticatorFile {
    /// Reads a file; `-` is standard input.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        Self::parse(&read_text(path)?).with_context(|| format!("`{}`", path.display()))
    }

    /// Parses all fields before it fails, so that the error names all mistakes.
    fn parse(text: &str) -> anyhow::Result<Self> {
        let fields = object(text)?;
        let mut file = Self::default();
        let mut settings = None;
        let mut errors = Vec::new();
        for (name, value) in fields {
            if let Err(error) = file.set(&name, value, &mut settings) {
                errors.push(format!("`{name}` {error}"));
            }
        }
        if let Some(settings) = settings {
            file.changes.push("settings".to_owned());
            file.authenticator.settings = Some(serde_json::from_value(Value::Object(settings))?);
        }
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        Ok(file)
    }

    /// Takes fields that are no settings, such as `timeout`.
    pub(super) fn from_fields(fields: Map<String, Value>) -> anyhow::Result<Self> {
        let mut file = Self::default();
        for (name, value) in fields {
            let set = file.set(&name, value, &mut None);
            set.map_err(|error| anyhow::anyhow!("`{name}` {error}"))?;
        }
        Ok(file)
    }

    fn set(&mut self, name: &str, value: Value, settings: &mut Option<Map<String, Value>>) -> Result<(), String> {
        let authenticator = &mut self.authenticator;
        match name {
            "chain" => authenticator.chain = as_string(value)?,
            "id" => authenticator.id = as_string(value)?,
            "mechanism" => authenticator.mechanism = as_string(value)?,
            "backend" => authenticator.backend = as_string(value)?,
            "enabled" | "enable" => {
                authenticator.enabled = Some(value.as_bool().ok_or("must be true or false")?);
                self.changes.push("enabled".to_owned());
            }
            "precondition" => {
                authenticator.precondition = as_string(value)?;
                self.changes.push("precondition".to_owned());
            }
            "on_failure" | "onFailure" => {
                let on_failure = match as_string(value)?.to_ascii_lowercase().as_str() {
                    "next" => OnFailure::Next,
                    "deny" => OnFailure::Deny,
                    _ => return Err("must be `next` or `deny`".to_owned()),
                };
                authenticator.on_failure = on_failure.into();
                self.changes.push("on_failure".to_owned());
            }
            "timeout" => {
                authenticator.timeout = Some(duration(&as_string(value)?)?.into());
                self.changes.push("timeout".to_owned());
            }
            // `authenticator get --output json` prints these fields, but they cannot be changed.
            "revision" | "updated_at" | "updatedAt" | "updated_by" | "updatedBy" | "updated_by_name"
            | "updatedByName" | "warnings" | "authorities" => {}
            "settings" => {
                let Value::Object(fields) = value else {
                    return Err("must be an object".to_owned());
                };
                let settings = settings.get_or_insert_default();
                for (name, value) in fields {
                    add_setting(settings, name, value)?;
                }
            }
            // EMQX has the settings of the backend beside the other fields.
            _ => add_setting(settings.get_or_insert_default(), name.to_owned(), value)?,
        }
        Ok(())
    }
}

/// Returns the only authenticator of a file. EMQX's API puts it into a list.
fn object(text: &str) -> anyhow::Result<Map<String, Value>> {
    let mut value = match parse_json(text) {
        Ok(value) => value,
        Err(error @ JsonError::OtherSyntax(Syntax::Hocon)) => bail!(
            "the file {error}. EMQX returns its authenticators as JSON for `GET /api/v5/authentication`; \
             save one of them, and enter its secrets again."
        ),
        Err(error) => bail!("the file {error}"),
    };
    if let Some(list) = value.get_mut("authentication").map(Value::take) {
        value = list;
    }
    if let Value::Array(list) = &mut value {
        ensure!(
            list.len() == 1,
            "the file lists {} authenticators. Give one at a time.",
            list.len()
        );
        value = list.remove(0);
    }
    match value {
        Value::Object(fields) => Ok(fields),
        _ => bail!("the file is not a JSON object"),
    }
}

/// Fails if the file and the command line name different authenticators.
pub(super) fn require_match(file: &Authenticator, id: Option<&str>, chain: &str) -> anyhow::Result<()> {
    let mut differences = String::new();
    let mut compare = |field: &str, in_file: &str, in_command: &str| {
        if !in_file.is_empty() && in_file != in_command {
            differences += &format!("\n  `{field}`: the file says `{in_file}`, the command `{in_command}`");
        }
    };
    if let Some(id) = id {
        compare("id", &file.id, id);
    }
    compare("chain", &file.chain, chain);
    ensure!(
        differences.is_empty(),
        "the file describes another authenticator{differences}"
    );
    Ok(())
}

fn as_string(value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        _ => Err("must be a string".to_owned()),
    }
}

fn add_setting(settings: &mut Map<String, Value>, name: String, value: Value) -> Result<(), String> {
    if settings.contains_key(&name) {
        return Err(format!("repeats the setting `{name}`"));
    }
    settings.insert(name, value);
    Ok(())
}

/// Reads an authenticator with its settings in either place. The errors are fields, and what is wrong with them.
pub(in crate::cli) fn from_object(fields: Map<String, Value>) -> Result<Authenticator, Vec<(String, String)>> {
    let mut file = AuthenticatorFile::default();
    let mut settings = None;
    let errors: Vec<_> = fields
        .into_iter()
        .filter_map(|(name, value)| file.set(&name, value, &mut settings).err().map(|why| (name, why)))
        .collect();
    file.authenticator.settings = serde_json::from_value(Value::Object(settings.unwrap_or_default())).ok();
    if errors.is_empty() {
        Ok(file.authenticator)
    } else {
        Err(errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> anyhow::Result<AuthenticatorFile> {
        AuthenticatorFile::parse(text)
    }

    #[test]
    fn an_emqx_authenticator_can_be_pasted() {
        let text = r#"{"mechanism": "password_based", "backend": "built_in_database", "enable": false,
            "user_id_type": "username", "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"}}"#;
        let parsed = parse(text).unwrap().authenticator;
        assert_eq!(
            (&*parsed.mechanism, &*parsed.backend),
            ("password_based", "built_in_database")
        );
        assert_eq!(parsed.enabled, Some(false));
        let settings = serde_json::to_value(parsed.settings).unwrap();
        assert_eq!(settings["password_hash_algorithm"]["salt_position"], "suffix");
        assert_eq!(settings["user_id_type"], "username");
    }

    #[test]
    fn a_file_may_have_comments_and_any_encoding() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("jwt.json");
        let text = "\u{feff}// für alle\r\n[{\"mechanism\": \"jwt\",}]";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16[..]] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(AuthenticatorFile::read(&path).unwrap().authenticator.mechanism, "jwt");
        }
        std::fs::File::create(&path).unwrap().set_len(600 << 20).unwrap();
        let error = AuthenticatorFile::read(&path).unwrap_err();
        assert!(format!("{error:#}").ends_with("the limit of 4 MiB"), "{error:#}");
    }

    #[test]
    fn other_files_are_named_without_their_content() {
        for (text, expected) in [
            ("authentication = [{ secret = s3cret }]", "GET /api/v5/authentication"),
            (
                r#"{"authentication": [{"secret": "s3cret"}, {}]}"#,
                "lists 2 authenticators",
            ),
            (r#""s3cret""#, "not a JSON object"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn the_output_of_get_can_be_read() {
        let authenticator = Authenticator {
            chain: "global".into(),
            id: "jwt".into(),
            mechanism: "jwt".into(),
            enabled: Some(false),
            on_failure: OnFailure::Next.into(),
            timeout: Some(std::time::Duration::from_millis(1500).into()),
            settings: Some(pbjson_types::Struct::default()),
            ..Authenticator::default()
        };
        let printed = Authenticator {
            revision: 12,
            updated_by: "ann".into(),
            updated_by_name: "deploy".into(),
            warnings: vec!["unwise".into()],
            ..authenticator.clone()
        };
        let parsed = parse(&serde_json::to_string(&printed).unwrap()).unwrap();
        assert_eq!(parsed.authenticator, authenticator);
    }

    #[test]
    fn an_update_changes_only_the_fields_in_the_file() {
        let changes = |text| parse(text).unwrap().changes;
        let text =
            r#"{"mechanism": "jwt", "use_jwks": false, "timeout": "1.5s", "onFailure": "NEXT", "revision": "12"}"#;
        assert_eq!(changes(text), ["timeout", "on_failure", "settings"]);
        assert_eq!(changes(r#"{"mechanism": "jwt", "settings": {}}"#), ["settings"]);
        assert_eq!(changes(r#"{"mechanism": "jwt", "id": "jwt"}"#), [""; 0]);
    }

    #[test]
    fn the_error_names_all_mistakes() {
        let text = r#"{"id": 3, "enable": "yes", "on_failure": "maybe", "timeout": "5", "settings": [], "secret": 1}"#;
        let error = parse(text).unwrap_err().to_string();
        for mistake in [
            "`id` must be a string",
            "`enable` must be true or false",
            "`on_failure` must be `next` or `deny`",
            "`timeout` must be a duration such as `5s`",
            "`settings` must be an object",
        ] {
            assert!(error.contains(mistake), "{error}");
        }
    }

    #[test]
    fn a_setting_cannot_be_given_twice() {
        let error = parse(r#"{"mechanism": "jwt", "settings": {"secret": "a"}, "secret": "b"}"#).unwrap_err();
        assert!(error.to_string().contains("`secret`"), "{error}");
    }

    #[test]
    fn the_file_and_the_command_must_name_the_same_authenticator() {
        let mut file = parse(r#"{"id": "a", "chain": "tcp:own"}"#).unwrap().authenticator;
        let error = require_match(&file, Some("b"), "global").unwrap_err().to_string();
        assert!(error.contains("`id`: the file says `a`, the command `b`"), "{error}");
        assert!(
            error.contains("`chain`: the file says `tcp:own`, the command `global`"),
            "{error}"
        );
        file.chain.clear();
        assert!(require_match(&file, Some("a"), "global").is_ok());
    }
}
