//! Reads the configuration file and the `PORTCULLIS__SECTION__KEY` variables.

use std::collections::BTreeMap;
use std::path::Path;

use portcullis_model::fields::unknown;
use portcullis_model::text::{MAX_SETTINGS_BYTES, Syntax, other_syntax, read_text_file, without_value};
use serde_path_to_error::Segment;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::check::{InvalidKey, find, invalid_values};
use super::settings::Settings;

/// Lists all mistakes, each with its line or variable.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(pub String);

const VARIABLE_PREFIX: &str = "PORTCULLIS__";
pub const DEFAULT_FILE: &str = "/etc/portcullis/portcullis.toml";

/// Reads a file, or else the default file if it exists. Environment variables take precedence over it.
pub fn load(file: Option<&Path>) -> Result<Settings, LoadError> {
    let path = file.unwrap_or(Path::new(DEFAULT_FILE));
    let name = path.display().to_string();
    let text = match read_text_file(path, MAX_SETTINGS_BYTES) {
        Err(error) if file.is_none() && error.kind() == std::io::ErrorKind::NotFound => String::new().into(),
        text => text.map_err(|error| LoadError(format!("cannot read `{name}`: {error}")))?,
    };
    let mut variables = Vec::new();
    for (variable, value) in std::env::vars_os() {
        let variable = variable.to_string_lossy().into_owned();
        match value.into_string() {
            Ok(value) => variables.push((variable, value)),
            Err(_) if variable.starts_with(VARIABLE_PREFIX) => {
                return Err(LoadError(format!("environment variable {variable} is not UTF-8")));
            }
            Err(_) => {}
        }
    }
    parse(&name, &text, variables)
}

pub(super) fn parse(
    file: &str,
    text: &str,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<Settings, LoadError> {
    let mut table: Table = toml::from_str(text).map_err(|error| {
        let line = line_at(text, error.span().map_or(0, |span| span.start));
        let why = without_value(error.message().trim());
        let advice = syntax_advice(text, line);
        LoadError(format!("{file}:{line}: {why}{advice}"))
    })?;

    let defaults = Table::try_from(Settings::default()).map_err(|error| LoadError(error.to_string()))?;
    let mut source = ValueOrigins {
        file,
        text,
        variables: BTreeMap::new(),
    };
    for (variable, value) in variables {
        if let Some(path) = variable.strip_prefix(VARIABLE_PREFIX) {
            let key = path.to_ascii_lowercase().replace("__", ".");
            // Files of variables, and secrets of Kubernetes, leave a line end.
            let value = value.trim_end_matches(['\r', '\n']).to_owned();
            insert(&mut table, &key, parse_value(value, find(&defaults, &key)));
            source.variables.insert(key, variable);
        }
    }

    source.require_none(unknown_keys(&table, &defaults, ""))?;
    let mut settings: Settings = serde_path_to_error::deserialize(table).map_err(|error| {
        let key = join_path(error.path());
        let why = format!("cannot be read: {}", without_value(error.inner().message().trim()));
        source.error(&[InvalidKey { key, why }])
    })?;
    fill_in_hostname(&mut settings);
    source.require_none(invalid_values(&settings))?;
    Ok(settings)
}

/// Replaces `{hostname}` in the names under which others reach this node.
fn fill_in_hostname(settings: &mut Settings) {
    let system = rustix::system::uname();
    let hostname = system.nodename().to_string_lossy();
    let Settings { api, peer, http, .. } = settings;
    let advertised = [&mut api.advertise, &mut peer.advertise, &mut http.advertise];
    for text in advertised.into_iter().chain(&mut http.hosts) {
        *text = text.replace("{hostname}", &hostname);
    }
}

/// Names the usual causes of a syntax error in this line.
fn syntax_advice(text: &str, line: usize) -> &'static str {
    let faulty = text.lines().nth(line - 1).unwrap_or_default().trim_start();
    if faulty.starts_with('{') || matches!(other_syntax(text), Some(Syntax::Yaml | Syntax::Xml)) {
        ". The file must be TOML: `[section]` and `key = \"value\"`."
    } else if faulty.starts_with(';') || faulty.starts_with("//") {
        ". Begin comments with `#`."
    } else if faulty.contains(['“', '”', '„', '‘', '’']) {
        ". Use straight quotes."
    } else if faulty.contains('\u{a0}') {
        ". Replace the no-break space in this line."
    } else if faulty.contains(":\\") {
        ". Put a path with backslashes in single quotes."
    } else if faulty.contains('\u{feff}') {
        ". Remove the invisible byte order mark in this line."
    } else if faulty.starts_with("```") {
        ". Remove the fence of Markdown."
    } else {
        ""
    }
}

/// Reads the value of a variable. A string is taken as it is, and any other value is TOML.
fn parse_value(value: String, default: Option<&Value>) -> Value {
    if default.is_none_or(Value::is_str) {
        return Value::String(value);
    }
    let parsed = toml::from_str::<Table>(&format!("value = {value}")).ok();
    let parsed = parsed.and_then(|mut table| table.remove("value"));
    parsed.unwrap_or(Value::String(value))
}

fn insert(table: &mut Table, key: &str, value: Value) {
    let Some((section, key)) = key.split_once('.') else {
        table.insert(key.to_owned(), value);
        return;
    };
    let section = table.entry(section).or_insert_with(|| Table::new().into());
    // If the file has another value here, `unknown_keys` reports it.
    if let Value::Table(section) = section {
        insert(section, key, value);
    }
}

/// Finds keys that do not exist, and values where a section belongs.
fn unknown_keys(table: &Table, defaults: &Table, prefix: &str) -> Vec<InvalidKey> {
    // An empty default is a map, whose keys the user chooses.
    if defaults.is_empty() {
        return Vec::new();
    }
    let names: Vec<_> = defaults.keys().map(String::as_str).collect();
    let mut problems = Vec::new();
    for (name, value) in table {
        let key = format!("{prefix}{name}");
        let Some(default) = defaults.get(name) else {
            let why = unknown(name, &names);
            problems.push(InvalidKey { key, why });
            continue;
        };
        let Value::Table(section_defaults) = default else {
            continue;
        };
        if let Value::Table(section) = value {
            problems.extend(unknown_keys(section, section_defaults, &format!("{key}.")));
        } else {
            let why = "is a section. Set one of its keys.".to_owned();
            problems.push(InvalidKey { key, why });
        }
    }
    problems
}

fn join_path(path: &serde_path_to_error::Path) -> String {
    let names = path.iter().filter_map(|segment| match segment {
        Segment::Map { key } => Some(key.as_str()),
        _ => None,
    });
    names.collect::<Vec<_>>().join(".")
}

/// Where the values come from.
struct ValueOrigins<'a> {
    file: &'a str,
    text: &'a str,
    /// The variable that set a key.
    variables: BTreeMap<String, String>,
}

impl ValueOrigins<'_> {
    fn require_none(&self, problems: Vec<InvalidKey>) -> Result<(), LoadError> {
        if problems.is_empty() {
            Ok(())
        } else {
            Err(self.error(&problems))
        }
    }

    fn error(&self, problems: &[InvalidKey]) -> LoadError {
        let lines = problems
            .iter()
            .map(|InvalidKey { key, why }| format!("{}: `{key}` {why}", self.location(key)));
        LoadError(lines.collect::<Vec<_>>().join("\n"))
    }

    fn location(&self, key: &str) -> String {
        if let Some(variable) = self.variables.get(key) {
            return format!("environment variable {variable}");
        }
        match line_of(self.text, key) {
            Some(line) => format!("{}:{line}", self.file),
            None => self.file.to_owned(),
        }
    }
}

/// Returns the line of a key or, if the file does not have it, of its section.
fn line_of(text: &str, key: &str) -> Option<usize> {
    let root = DeTable::parse(text).ok()?;
    let mut table = root.get_ref();
    let mut line = None;
    for name in key.split('.') {
        let Some((name, value)) = table.get_key_value(name) else {
            break;
        };
        line = Some(line_at(text, name.span().start));
        let DeValue::Table(section) = value.get_ref() else {
            break;
        };
        table = section;
    }
    line
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "[node]\nid = 1\n";

    fn error(text: &str, variables: &[(&str, &str)]) -> String {
        let variables = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        parse("node.toml", text, variables).unwrap_err().0
    }

    #[test]
    fn an_empty_file_is_valid() {
        let settings = parse("node.toml", "", []).unwrap();
        assert_eq!(settings.api.listen, "127.0.0.1:7600");
    }

    #[test]
    fn the_example_in_the_operations_guide_is_valid() {
        let guide = include_str!("../../docs/install-debian.md");
        let (_, example) = guide.split_once("```toml\n").unwrap();
        let (example, _) = example.split_once("```").unwrap();
        let settings = parse("node.toml", example, []).unwrap();
        assert_eq!(settings.cluster.initial_nodes["1"], settings.peer.listen);
    }

    #[test]
    fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
        let error = error("[node]\nid = 1\n[raft]\nhartbeat_ms = 5\n[telemtry]\n", &[]);
        assert!(error.contains("node.toml:4: `raft.hartbeat_ms`"), "{error}");
        assert!(error.contains("did you mean `heartbeat_ms`"), "{error}");
        assert!(error.contains("node.toml:5: `telemtry`"), "{error}");
    }

    #[test]
    fn invalid_syntax_and_wrong_types_are_reported_with_their_line() {
        assert!(error("[node]\nid = \n", &[]).starts_with("node.toml:2: "));
        let error = error("[node]\nid = 1\n[raft]\nheartbeat_ms = \"fast\"\n", &[]);
        assert!(
            error.starts_with("node.toml:4: `raft.heartbeat_ms` ") && error.contains("u64"),
            "{error}"
        );
    }

    #[test]
    fn all_invalid_values_are_reported_at_once() {
        let text = "[node]\nid = 0\n[raft]\nelection_min_ms = 300\n[api]\nlisten = \"here\"\n";
        let error = error(text, &[]);
        for place in ["node.toml:4: `raft.election_min_ms`", "node.toml:6: `api.listen`"] {
            assert!(error.contains(place), "{error}");
        }
    }

    #[test]
    fn a_ratio_can_be_a_whole_number() {
        let text = |ratio| format!("{VALID}[telemetry.traces]\nsample_ratio = {ratio}\n");
        let settings = parse("node.toml", &text(1), []).unwrap();
        assert!(settings.telemetry.traces.sample_ratio >= 1.0);
        let error = error(&text(2), &[]);
        assert!(
            error.starts_with("node.toml:4: `telemetry.traces.sample_ratio` "),
            "{error}"
        );
    }

    #[test]
    fn a_variable_replaces_the_value_in_the_file() {
        let variables = [
            ("PORTCULLIS__NODE__ID", "3"),
            ("PORTCULLIS__NODE__DATA_DIR", "7"),
            ("PORTCULLIS__CLUSTER__INITIAL_NODES__3", "node3:7601"),
            ("PORTCULLIS_API_KEY", "is no setting"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = parse("node.toml", VALID, variables).unwrap();
        assert_eq!(settings.node.id, 3);
        assert_eq!(settings.node.data_dir, Path::new("7"));
        assert_eq!(settings.cluster.initial_nodes["3"], "node3:7601");
    }

    #[test]
    fn a_wrong_variable_is_reported_with_its_name() {
        let unknown = error(
            VALID,
            &[("PORTCULLIS__RAFT__HEARTBEAT", "5"), ("PORTCULLIS__NODE", "x")],
        );
        assert!(
            unknown.contains("environment variable PORTCULLIS__RAFT__HEARTBEAT: "),
            "{unknown}"
        );
        assert!(unknown.contains("did you mean `heartbeat_ms`"), "{unknown}");
        assert!(unknown.contains("environment variable PORTCULLIS__NODE: "), "{unknown}");
        let invalid = error(VALID, &[("PORTCULLIS__RAFT__HEARTBEAT_MS", "fast")]);
        assert!(
            invalid.starts_with("environment variable PORTCULLIS__RAFT__HEARTBEAT_MS: "),
            "{invalid}"
        );
    }

    #[test]
    fn a_missing_file_is_reported_with_its_name() {
        let error = load(Some(Path::new("/missing/node.toml"))).unwrap_err().to_string();
        assert!(error.contains("`/missing/node.toml`"), "{error}");
    }

    #[test]
    fn a_file_can_have_any_encoding_and_line_end() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node.toml");
        let text = "\u{feff}[node]\r\ndata_dir = \"/grün\"\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16[..], b"[node]\rdata_dir = \"/gr\xfcn\"\r"] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(load(Some(&path)).unwrap().node.data_dir, Path::new("/grün"));
        }
        let endless = load(Some(Path::new("/dev/zero"))).unwrap_err().0;
        assert!(endless.ends_with("the limit of 4 MiB"), "{endless}");
    }

    #[test]
    fn an_error_does_not_repeat_a_value_that_can_be_secret() {
        for (text, expected) in [
            ("[secrets]\nroot_key = 7654321", "expected a string"),
            ("[secrets]\nroot_key = 76543210000000000000000000000", "node.toml:2: "),
            ("[secrets]\nroot_key = “7654321”", "straight quotes"),
            ("[secrets]\nroot_key = \"7654321", "node.toml:2: "),
            ("[node]\nid = \"7654321\"", "expected u64"),
            ("[api]\nlisten = \"https://ann:7654321@host\"", "must be host:port"),
            ("[node]\ndata_dir = \"C:\\Users\\7654321\"", "single quotes"),
            ("[node]\n\u{feff}[api]", "byte order mark"),
            ("secrets:\n  root_key: 7654321", "must be TOML"),
        ] {
            let error = error(text, &[]);
            assert!(error.contains(expected) && !error.contains("7654321"), "{error}");
        }
    }
}
