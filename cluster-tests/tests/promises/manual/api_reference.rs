//! The reference of the API, from the proto files and their comments.

use anyhow::{Result, ensure};
use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MethodDescriptor};

const PACKAGE: &str = "portcullis.v1";

/// Fails if a method has no comment.
pub(super) fn page() -> Result<String> {
    let pool = DescriptorPool::decode(portcullis::wire::pb::DESCRIPTORS)?;
    let mut page = String::new();
    for service in pool.services().filter(|service| service.package_name() == PACKAGE) {
        let about = comment(&service.parent_file(), service.path());
        page += &section(&format!("## Service {}", service.name()), &about);
        for method in service.methods() {
            page += &method_item(&method)?;
        }
    }

    page += "\n## Messages\n";
    for message in pool
        .all_messages()
        .filter(|message| message.package_name() == PACKAGE && !message.is_map_entry())
    {
        let file = message.parent_file();
        page += &section(
            &format!("### {}", short_name(message.full_name())),
            &comment(&file, message.path()),
        );
        if message.fields().len() == 0 {
            page += "It has no fields.\n";
        }
        for field in message.fields() {
            page += &item(
                &format!("`{}` ({})", field.name(), field_type(&field)),
                &comment(&file, field.path()),
            );
        }
    }

    page += "\n## Enums\n";
    for values in pool.all_enums().filter(|values| values.package_name() == PACKAGE) {
        let file = values.parent_file();
        page += &section(
            &format!("### {}", short_name(values.full_name())),
            &comment(&file, values.path()),
        );
        for value in values.values() {
            page += &item(&format!("`{}`", value.name()), &comment(&file, value.path()));
        }
    }
    Ok(page)
}

fn method_item(method: &MethodDescriptor) -> Result<String> {
    let about = comment(&method.parent_file(), method.path());
    ensure!(!about.is_empty(), "{} has no comment", method.full_name());
    let stream = |is_stream| if is_stream { "stream of " } else { "" };
    let is_idempotent = method.options().has_field_by_name("idempotency_level");
    let signature = format!(
        "**{}** ({}{} → {}{}{})",
        method.name(),
        stream(method.is_client_streaming()),
        link(method.input().full_name()),
        stream(method.is_server_streaming()),
        link(method.output().full_name()),
        if is_idempotent { ", idempotent" } else { "" }
    );
    Ok(item(&signature, &about))
}

fn section(heading: &str, about: &str) -> String {
    if about.is_empty() {
        format!("\n{heading}\n\n")
    } else {
        format!("\n{heading}\n\n{about}\n\n")
    }
}

fn item(name: &str, about: &str) -> String {
    if about.is_empty() {
        format!("- {name}\n")
    } else {
        format!("- {name}: {about}\n")
    }
}

fn field_type(field: &FieldDescriptor) -> String {
    let name = match field.kind() {
        Kind::Message(entry) if field.is_map() => format!("map of {}", field_type(&entry.map_entry_value_field())),
        Kind::Message(message) => link(message.full_name()),
        Kind::Enum(values) => link(values.full_name()),
        scalar => format!("{scalar:?}"),
    };
    match field.containing_oneof() {
        Some(_) if field.field_descriptor_proto().proto3_optional() => format!("optional {name}"),
        Some(choice) => format!("{name}, one of `{}`", choice.name()),
        None if field.is_list() => format!("list of {name}"),
        None => name,
    }
}

fn short_name(full_name: &str) -> &str {
    full_name.trim_start_matches(PACKAGE).trim_start_matches('.')
}

fn link(full_name: &str) -> String {
    if let Some(well_known) = full_name.strip_prefix("google.protobuf.") {
        return well_known.to_owned();
    }
    let name = short_name(full_name);
    format!("[{name}](#{})", name.to_lowercase().replace('.', ""))
}

/// The comments before and behind a declaration, as one line of Markdown.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut places = file
        .file_descriptor_proto()
        .source_code_info
        .iter()
        .flat_map(|info| &info.location);
    let Some(place) = places.find(|place| place.path == path) else {
        return String::new();
    };
    let text = format!("{} {}", place.leading_comments(), place.trailing_comments());
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace("\"******\"", "`******`")
}
