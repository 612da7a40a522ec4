//! Describes the JSON API in OpenAPI 3.0, from the protos and their comments.

use portcullis_server::admin::Policy;
use prost_reflect::{
    EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor, ServiceDescriptor,
};
use serde_json::{Map, Value, json};

type Schemas = Map<String, Value>;

pub(super) fn is_unary(method: &MethodDescriptor) -> bool {
    !method.is_client_streaming() && !method.is_server_streaming()
}

pub(super) fn document(services: &[ServiceDescriptor]) -> Value {
    let mut schemas = Schemas::from_iter([("Error".to_owned(), error_schema())]);
    let mut paths = Map::new();
    for service in services {
        for method in service.methods().filter(is_unary) {
            paths.insert(
                format!("/{}/{}", service.full_name(), method.name()),
                json!({"post": operation(&method, &mut schemas)}),
            );
        }
    }
    let tags = services
        .iter()
        .map(|service| json!({"name": service.name(), "description": comment(&service.parent_file(), service.path())}));
    json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Portcullis",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Responses leave out fields that are empty, 0 or false.",
        },
        "security": [{"apiKey": []}],
        "tags": Value::from_iter(tags),
        "paths": paths,
        "components": {"securitySchemes": {"apiKey": {"type": "http", "scheme": "bearer"}}, "schemas": schemas},
    })
}

fn operation(method: &MethodDescriptor, schemas: &mut Schemas) -> Value {
    let content = |schema: Value| json!({"application/json": {"schema": schema}});
    let service = method.parent_service().name();
    let name = method.name();
    let is_public = Policy::of_method(&format!("{service}/{name}")).is_some_and(Policy::is_public);
    json!({
        "operationId": format!("{service}_{name}"),
        "tags": [service],
        "description": comment(&method.parent_file(), method.path()),
        "security": if is_public { json!([]) } else { json!([{"apiKey": []}]) },
        "requestBody": {"required": true, "content": content(message(&method.input(), schemas))},
        "responses": {
            "200": {"description": "Success", "content": content(message(&method.output(), schemas))},
            "default": {"description": "Error", "content": content(reference("Error"))},
        },
    })
}

/// Returns the schema of a message, or a reference to it. Adds all schemas that are referred to.
fn message(descriptor: &MessageDescriptor, schemas: &mut Schemas) -> Value {
    match descriptor.full_name() {
        "google.protobuf.Timestamp" => return json!({"type": "string", "format": "date-time"}),
        "google.protobuf.Duration" => {
            return json!({"type": "string", "pattern": r"^-?[0-9]+(\.[0-9]{1,9})?s$", "example": "1.5s"});
        }
        "google.protobuf.FieldMask" => return json!({"type": "string", "example": "disabled,expiresAt"}),
        "google.protobuf.Struct" => return json!({"type": "object", "additionalProperties": true}),
        _ => {}
    }
    let name = schema_name(descriptor.full_name());
    if !schemas.contains_key(&name) {
        // A message can contain itself.
        schemas.insert(name.clone(), Value::Null);
        let properties: Map<_, _> = descriptor
            .fields()
            .map(|one| (one.json_name().to_owned(), field(&one, schemas)))
            .collect();
        let description = comment(&descriptor.parent_file(), descriptor.path());
        schemas.insert(
            name.clone(),
            json!({"type": "object", "description": description, "properties": properties}),
        );
    }
    reference(&name)
}

fn field(field: &FieldDescriptor, schemas: &mut Schemas) -> Value {
    let mut schema = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            json!({"type": "object", "additionalProperties": value(&entry.map_entry_value_field().kind(), schemas)})
        }
        kind if field.is_list() => json!({"type": "array", "items": value(&kind, schemas)}),
        kind => value(&kind, schemas),
    };
    let description = comment(&field.parent_file(), field.path());
    if description.is_empty() {
        return schema;
    }
    // Version 3.0 ignores what stands beside a reference.
    if schema.get("$ref").is_some() {
        schema = json!({"allOf": [schema]});
    }
    if let Some(fields) = schema.as_object_mut() {
        fields.insert("description".into(), description.into());
    }
    schema
}

fn value(kind: &Kind, schemas: &mut Schemas) -> Value {
    match kind {
        Kind::Double | Kind::Float => json!({"type": "number"}),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({"type": "integer", "format": "int32"}),
        Kind::Uint32 | Kind::Fixed32 => {
            json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": u32::MAX})
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({"type": "string", "pattern": "^-?[0-9]{1,19}$"}),
        Kind::Uint64 | Kind::Fixed64 => json!({"type": "string", "pattern": "^[0-9]{1,20}$"}),
        Kind::Bool => json!({"type": "boolean"}),
        Kind::String => json!({"type": "string"}),
        Kind::Bytes => json!({"type": "string", "format": "byte"}),
        Kind::Message(descriptor) => message(descriptor, schemas),
        Kind::Enum(descriptor) => enumeration(descriptor, schemas),
    }
}

/// Adds the schema of an enum to `schemas`, and returns a reference to it.
fn enumeration(descriptor: &EnumDescriptor, schemas: &mut Schemas) -> Value {
    let file = descriptor.parent_file();
    let mut values = Vec::new();
    let mut notes = Vec::new();
    for value in descriptor.values() {
        values.push(value.name().to_owned());
        let note = comment(&file, value.path());
        if !note.is_empty() {
            notes.push(format!("- `{}`: {note}", value.name()));
        }
    }
    let name = schema_name(descriptor.full_name());
    let schema = json!({"type": "string", "description": notes.join("\n"), "enum": values});
    schemas.insert(name.clone(), schema);
    reference(&name)
}

fn error_schema() -> Value {
    let text = json!({"type": "string"});
    let list = |one: &str, other: &str| {
        let item = json!({"type": "object", "properties": {one: text, other: text}});
        json!({"type": "array", "items": item})
    };
    json!({
        "type": "object",
        "required": ["code", "message"],
        "properties": {
            "code": {"type": "string", "description": "The gRPC code, such as `not_found`"},
            "message": text,
            "reason": {"type": "string", "description": "For programs, such as `NO_QUORUM`"},
            "metadata": {"type": "object", "additionalProperties": text},
            "violations": list("field", "description"),
            "details": list("type", "value"),
        },
    })
}

fn schema_name(full_name: &str) -> String {
    full_name.trim_start_matches("portcullis.v1.").replace('.', "")
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// The comments above and behind a part of a proto file.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let places = file
        .file_descriptor_proto()
        .source_code_info
        .iter()
        .flat_map(|info| &info.location);
    let comments = places
        .filter(|place| place.path == path)
        .flat_map(|place| [place.leading_comments(), place.trailing_comments()]);
    comments.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}
