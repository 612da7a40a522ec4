//! Reads the configuration file and the `PORTCULLIS__SECTION__KEY` variables.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_path_to_error::Segment;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::check::{Problem, find, invalid_values};
use super::settings::Settings;
use crate::fields::unknown;

/// Lists all mistakes, each with its line or variable.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(pub String);

const DEFAULT_FILE: &str = "/etc/portcullis/portcullis.toml";

/// Reads a file, or else the default file if it exists. Environment variables take precedence over it.
pub fn load(file: Option<&Path>) -> Result<Settings, LoadError> {
    let path = file.unwrap_or(Path::new(DEFAULT_FILE));
    let name = path.display().to_string();
    let text = match fs::read_to_string(path) {
        Err(error) if file.is_none() && error.kind() == std::io::ErrorKind::NotFound => String::new(),
        text => text.map_err(|error| LoadError(format!("cannot read `{name}`: {error}")))?,
    };
    let variables =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    parse(&name, &text, variables)
}

pub(super) fn parse(
    file: &str,
    text: &str,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<Settings, LoadError> {
    let mut table: Table = toml::from_str(text).map_err(|error| {
        let line = line_at(text, error.span().map_or(0, |span| span.start));
        LoadError(format!("{file}:{line}: {}", error.message().trim()))
    })?;
    let defaults = Table::try_from(Settings::default()).map_err(|error| LoadError(error.to_string()))?;
    let mut source = Source {
        file,
        text,
        variables: BTreeMap::new(),
    };
    for (variable, value) in variables {
        if let Some(path) = variable.strip_prefix("PORTCULLIS__") {
            let key = path.to_ascii_lowercase().replace("__", ".");
            insert(&mut table, &key, parse_value(value, find(&defaults, &key)));
            source.variables.insert(key, variable);
        }
    }
    source.require_none(unknown_keys(&table, &defaults, ""))?;
    let mut settings = serde_path_to_error::deserialize(table).map_err(|error| {
        let key = join_path(error.path());
        source.error(&[(key, format!("cannot be read: {}", error.inner().message().trim()))])
    })?;
    let Settings { api, peer, http, .. } = &mut settings;
    for text in [&mut api.advertise, &mut peer.advertise, &mut http.advertise]
        .into_iter()
        .chain(&mut http.hosts)
    {
        *text = text.replace("{hostname}", &rustix::system::uname().nodename().to_string_lossy());
    }
    source.require_none(invalid_values(&settings))?;
    Ok(settings)
}

/// Reads the value of a variable. Only text needs no quotes.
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
fn unknown_keys(table: &Table, defaults: &Table, prefix: &str) -> Vec<Problem> {
    // An empty default is a map, whose keys the user chooses.
    if defaults.is_empty() {
        return Vec::new();
    }
    let names: Vec<_> = defaults.keys().map(String::as_str).collect();
    let problems = table.iter().flat_map(|(name, value)| {
        let key = format!("{prefix}{name}");
        match (defaults.get(name), value) {
            (None, _) => vec![(key, unknown(name, &names))],
            (Some(Value::Table(defaults)), Value::Table(table)) => unknown_keys(table, defaults, &format!("{key}.")),
            (Some(Value::Table(_)), _) => vec![(key, "is a section. Set one of its keys.".to_owned())],
            (Some(_), _) => Vec::new(),
        }
    });
    problems.collect()
}

fn join_path(path: &serde_path_to_error::Path) -> String {
    let names = path.iter().filter_map(|segment| match segment {
        Segment::Map { key } => Some(key.as_str()),
        _ => None,
    });
    names.collect::<Vec<_>>().join(".")
}

/// Where the values come from.
struct Source<'a> {
    file: &'a str,
    text: &'a str,
    /// The variable that set a key.
    variables: BTreeMap<String, String>,
}

impl Source<'_> {
    fn require_none(&self, problems: Vec<Problem>) -> Result<(), LoadError> {
        if problems.is_empty() {
            Ok(())
        } else {
            Err(self.error(&problems))
        }
    }

    fn error(&self, problems: &[Problem]) -> LoadError {
        let lines = problems
            .iter()
            .map(|(key, problem)| format!("{}: `{key}` {problem}", self.location(key)));
        LoadError(lines.collect::<Vec<_>>().join("\n"))
    }

    fn location(&self, key: &str) -> String {
        match (self.variables.get(key), line_of(self.text, key)) {
            (Some(variable), _) => format!("environment variable {variable}"),
            (None, Some(line)) => format!("{}:{line}", self.file),
            (None, None) => self.file.to_owned(),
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
        let guide = include_str!("../../docs/install.md");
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
}
