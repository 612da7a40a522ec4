//! What scripts and programs use: the API, the command line, the configuration and the settings of backends.
//!
//! Each fact is a line. A release commits its lines; later ones may add lines, and must keep all.

use anyhow::Result;
use prost_reflect::{DescriptorPool, Kind};
use serde_json::Value;

use crate::sample::{RELEASES, has_all_lines};

#[test]
fn nothing_of_a_release_is_removed_or_changed() -> Result<()> {
    let mut lines = Vec::new();
    add_api(&mut lines)?;
    let mut program = portcullis::cli::command();
    program.build();
    add_command("portcullis", &program, &mut lines);
    add_keys(
        "",
        &toml::Table::try_from(portcullis::config::Settings::default())?,
        &mut lines,
    );
    for kind in portcullis_backends::kinds() {
        let name = format!("backend {}:{} ", kind.mechanism, kind.backend);
        add_settings(&name, &kind.schema, &mut lines);
    }
    lines.sort();
    lines.dedup();
    for release in RELEASES {
        has_all_lines(&format!("{release}/surface.txt"), &lines)?;
    }
    Ok(())
}

fn add_api(lines: &mut Vec<String>) -> Result<()> {
    let pool = DescriptorPool::decode(portcullis::wire::pb::DESCRIPTORS)?;
    let is_ours = |name: &str| name.starts_with("portcullis.");
    let stream = |is_stream| if is_stream { "stream " } else { "" };
    for service in pool.services() {
        lines.extend(service.methods().map(|method| {
            let (input, output) = (method.input(), method.output());
            let input = format!("{}{}", stream(method.is_client_streaming()), input.full_name());
            let output = format!("{}{}", stream(method.is_server_streaming()), output.full_name());
            format!("rpc {}({input}) {output}", method.full_name())
        }));
    }
    for message in pool.all_messages().filter(|message| is_ours(message.full_name())) {
        for field in message.fields() {
            let kind = match field.kind() {
                Kind::Message(message) => message.full_name().to_owned(),
                Kind::Enum(values) => values.full_name().to_owned(),
                scalar => format!("{scalar:?}"),
            };
            let label = match field.containing_oneof() {
                Some(oneof) => format!("oneof {} ", oneof.name()),
                None if field.is_list() || field.is_map() => "repeated ".to_owned(),
                None => String::new(),
            };
            let (name, number, json) = (field.full_name(), field.number(), field.json_name());
            lines.push(format!("field {name} = {number} {label}{kind} json {json}"));
        }
    }
    for values in pool.all_enums().filter(|values| is_ours(values.full_name())) {
        let line = |value: prost_reflect::EnumValueDescriptor| {
            format!("enum {} {} = {}", values.full_name(), value.name(), value.number())
        };
        lines.extend(values.values().map(line));
    }
    Ok(())
}

fn add_command(path: &str, command: &clap::Command, lines: &mut Vec<String>) {
    let is_root = !path.contains(' ');
    // A new argument that is required breaks scripts too, so one line names all of them.
    let mut required = Vec::new();
    for argument in command.get_arguments() {
        if !is_root && (argument.is_global_set() || argument.get_id() == "help") {
            continue;
        }
        let longs = argument.get_long().into_iter();
        let longs = longs.chain(argument.get_all_aliases().unwrap_or_default());
        let mut names: Vec<_> = longs.map(|long| format!("--{long}")).collect();
        names.extend(argument.get_short().map(|short| format!("-{short}")));
        names.extend(argument.get_index().map(|index| format!("<{index}>")));
        if argument.is_required_set() {
            required.push(names[0].clone());
        }
        let mut facts = vec![format!("takes {}", argument.get_num_args().unwrap_or_default())];
        facts.extend(argument.is_global_set().then(|| "global".to_owned()));
        facts.extend(matches!(argument.get_action(), clap::ArgAction::Append).then(|| "repeats".to_owned()));
        facts.extend(argument.get_env().map(|name| format!("variable {}", name.display())));
        if argument.get_action().takes_values() {
            let (defaults, values) = (argument.get_default_values(), argument.get_possible_values());
            facts.extend(defaults.iter().map(|value| format!("default {value:?}")));
            facts.extend(values.iter().map(|value| format!("value {}", value.get_name())));
        }
        for name in names {
            lines.extend(facts.iter().map(|fact| format!("command {path} {name} {fact}")));
        }
    }
    lines.push(format!("command {path} requires [{}]", required.join(" ")));
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        for name in child.get_all_aliases().chain([child.get_name()]) {
            add_command(&format!("{path} {name}"), child, lines);
        }
    }
}

fn add_keys(prefix: &str, table: &toml::Table, lines: &mut Vec<String>) {
    for (key, value) in table {
        lines.push(format!("configuration {prefix}{key} {}", value.type_str()));
        if let Some(table) = value.as_table() {
            add_keys(&format!("{prefix}{key}."), table, lines);
        }
    }
}

/// Lists a JSON schema. Alternatives add to the same path.
fn add_settings(path: &str, schema: &Value, lines: &mut Vec<String>) {
    let list = |name| schema[name].as_array().into_iter().flatten();
    for fact in ["type", "const"].into_iter().filter(|fact| !schema[fact].is_null()) {
        lines.push(format!("{path} {fact} {}", schema[fact]));
    }
    // The default of an object grows with its fields.
    if !schema["default"].is_null() && !schema["default"].is_object() {
        lines.push(format!("{path} default {}", schema["default"]));
    }
    lines.extend(list("enum").map(|value| format!("{path} value {value}")));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if !list("required").any(|required| required == name) {
            lines.push(format!("{path}.{name} optional"));
        }
        add_settings(&format!("{path}.{name}"), field, lines);
    }
    for part in ["items", "additionalProperties"] {
        if schema[part].is_object() {
            add_settings(&format!("{path}.*"), &schema[part], lines);
        }
    }
    for alternative in list("oneOf").chain(list("anyOf")) {
        add_settings(path, alternative, lines);
    }
}
