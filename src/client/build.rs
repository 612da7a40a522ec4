//! Compiles the protos without protoc: messages, services, descriptors for reflection, and the proto's JSON mapping.

use std::{env, error::Error, fs, path::PathBuf};

use heck::{ToSnakeCase as _, ToUpperCamelCase as _};
use prost_build::Config;
use protox::prost_reflect::{DescriptorPool, MethodDescriptor};

const ROOT: &str = "../../proto";

const PROTOS: &[&str] = &[
    "portcullis/v1/login.proto",
    "portcullis/v1/authenticators.proto",
    "portcullis/v1/users.proto",
    "portcullis/v1/operators.proto",
    "portcullis/v1/nodes.proto",
    "portcullis/v1/audit.proto",
    "portcullis/v1/denials.proto",
    "portcullis/v1/rule_sets.proto",
    "portcullis/v1/bans.proto",
    "portcullis/v1/sites.proto",
    "portcullis/v1/configuration.proto",
    "portcullis/peer/v1/peer.proto",
];

/// Messages that carry a password, a hash or a key: `redaction.rs` implements a `Debug` for them that hides it.
/// A test there finds the messages that this list lacks.
const SECRET_MESSAGES: &[&str] = &[
    ".portcullis.v1.AuthenticateRequest",
    ".portcullis.v1.AuthenticateResponse",
    ".portcullis.v1.NewPassword",
    ".portcullis.v1.UserPassword",
    ".portcullis.v1.ImportUsersHeader",
    ".portcullis.v1.InviteAccountResponse",
    ".portcullis.v1.SignInSettings",
    ".portcullis.v1.TestSignInRequest",
    ".portcullis.v1.BackupResponse",
    ".portcullis.v1.GeneratedPassword",
    ".portcullis.v1.ImportUsersRequest",
    ".portcullis.v1.AddToImportRequest",
    ".portcullis.v1.ExportUsersResponse",
    ".portcullis.v1.CreateOperatorResponse",
    ".portcullis.v1.CreateAccountRequest",
    ".portcullis.v1.UpdateAccountRequest",
    ".portcullis.v1.CreateSetupTokenResponse",
    ".portcullis.v1.InitClusterResponse",
    ".portcullis.v1.InitClusterRequest",
    ".portcullis.v1.JoinToken",
    ".portcullis.v1.RootKey",
    ".portcullis.v1.Authenticator",
    ".portcullis.v1.SiteWithToken",
    ".portcullis.v1.FollowRequest",
    ".portcullis.v1.FetchRecordsResponse",
    ".portcullis.peer.v1.RaftRequest",
    ".portcullis.peer.v1.AppendMessage",
    ".portcullis.peer.v1.SnapshotChunk",
    ".portcullis.peer.v1.LeaderRequest",
    ".portcullis.peer.v1.NodeRequest",
    ".portcullis.peer.v1.NodeResponse",
    ".portcullis.peer.v1.LeaderResponse",
    ".portcullis.peer.v1.JoinRequest",
    ".portcullis.peer.v1.JoinResponse",
    ".portcullis.peer.v1.CompareClustersResponse",
];

/// Service, name and kind of the methods that our protos do not have. The first stands for all unknown paths.
const OTHER_METHODS: &[[&str; 3]] = &[
    ["unknown", "unknown", "Unary"],
    ["grpc.health.v1.Health", "Check", "Unary"],
    ["grpc.health.v1.Health", "Watch", "ServerStream"],
    [
        "grpc.reflection.v1.ServerReflection",
        "ServerReflectionInfo",
        "BidiStream",
    ],
    [
        "grpc.reflection.v1alpha.ServerReflection",
        "ServerReflectionInfo",
        "BidiStream",
    ],
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={ROOT}");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let descriptors = protox::compile(PROTOS, [ROOT])?;
    let encoded = {
        use prost::Message as _;
        descriptors.encode_to_vec()
    };
    fs::write(out.join("descriptors.bin"), &encoded)?;
    let pool = DescriptorPool::decode(encoded.as_slice())?;
    fs::write(out.join("printers.rs"), printers(&pool))?;
    fs::write(out.join("methods.rs"), method_table(&pool))?;

    let mut config = Config::new();
    config.btree_map(["."]).bytes(["."]);
    config.extern_path(".google.protobuf", "::pbjson_types");
    config.skip_debug(SECRET_MESSAGES.iter().copied());
    // `skip_debug` also skips the types inside a message.
    for inner in [
        "Authenticator.OnFailure",
        "ImportUsersHeader.Format",
        "ImportUsersHeader.OnConflict",
        "ImportUsersHeader.PasswordType",
    ] {
        config.type_attribute(format!(".portcullis.v1.{inner}"), "#[derive(Debug)]");
    }
    tonic_prost_build::configure()
        .compile_well_known_types(true)
        .compile_fds_with_config(descriptors, config)?;

    pbjson_build::Builder::new()
        .register_descriptors(&encoded)?
        .btree_map(["."])
        .build(&[".portcullis.v1"])?;
    Ok(())
}

/// Writes the table of `methods.rs`, and the function that finds a path in it.
fn method_table(pool: &DescriptorPool) -> String {
    let mut rows = Vec::new();
    let mut arms = String::new();
    let mut add = |[service, name, kind]: [&str; 3], repetition: &str| {
        let index = rows.len();
        arms += &format!("\"/{service}/{name}\" => &METHODS[{index}],\n");
        rows.push(format!(
            "Method {{ index: {index}, service: {service:?}, name: {name:?}, kind: MethodKind::{kind}, \
             repetition: Repetition::{repetition} }},\n"
        ));
    };
    for method in OTHER_METHODS {
        add(*method, "Never");
    }
    for service in pool
        .services()
        .filter(|service| service.package_name() == "portcullis.v1")
    {
        for method in service.methods() {
            add(
                [service.full_name(), method.name(), kind(&method)],
                &repetition(&method),
            );
        }
    }
    format!(
        "pub static METHODS: [Method; {}] = [{}];\n\
         fn method_at(path: &str) -> &'static Method {{ match path {{ {arms} _ => &METHODS[0] }} }}",
        rows.len(),
        rows.concat()
    )
}

fn kind(method: &MethodDescriptor) -> &'static str {
    if method.is_client_streaming() {
        "BidiStream"
    } else if method.is_server_streaming() {
        "ServerStream"
    } else {
        "Unary"
    }
}

fn repetition(method: &MethodDescriptor) -> String {
    match method.input().get_field_by_name("request_id") {
        Some(field) => format!("WithRequestId({})", field.number()),
        None if method.options().has_field_by_name("idempotency_level") => "Harmless".to_owned(),
        None => "Never".to_owned(),
    }
}

/// Writes a table for the tests. It has the name of each message, and the function `print` for its generated type.
fn printers(pool: &DescriptorPool) -> String {
    let mut rows = String::new();
    for message in pool.all_messages().filter(|message| !message.is_map_entry()) {
        let full_name = message.full_name();
        let Some((parents, name)) = full_name
            .strip_prefix("portcullis.")
            .and_then(|path| path.rsplit_once('.'))
        else {
            continue;
        };
        let modules: Vec<_> = parents.split('.').map(|parent| parent.to_snake_case()).collect();
        rows += &format!(
            "({full_name:?}, print::<pb::{}::{}>),\n",
            modules.join("::"),
            name.to_upper_camel_case()
        );
    }
    format!("&[{rows}]")
}
