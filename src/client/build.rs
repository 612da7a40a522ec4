//! Compiles the protos without protoc: messages, services, descriptors for reflection, and the proto's JSON mapping.

use std::{env, error::Error, fs, path::PathBuf};

use heck::{ToSnakeCase as _, ToUpperCamelCase as _};
use prost_build::Config;
use protox::prost_reflect::DescriptorPool;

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
    ".portcullis.peer.v1.SnapshotChunk",
    ".portcullis.peer.v1.LeaderRequest",
    ".portcullis.peer.v1.NodeRequest",
    ".portcullis.peer.v1.NodeResponse",
    ".portcullis.peer.v1.LeaderResponse",
    ".portcullis.peer.v1.JoinRequest",
    ".portcullis.peer.v1.JoinResponse",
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
    fs::write(
        out.join("printers.rs"),
        printers(&DescriptorPool::decode(encoded.as_slice())?),
    )?;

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
