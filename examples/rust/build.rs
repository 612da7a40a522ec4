//! Generates the client. `protox` reads the proto files, so `protoc` need not be installed.

use std::error::Error;

/// The folder `proto` of Portcullis.
const PROTO_FOLDER: &str = "../../proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={PROTO_FOLDER}");
    let descriptors = protox::compile(["portcullis/v1/login.proto"], [PROTO_FOLDER])?;
    tonic_prost_build::configure()
        .build_server(false)
        .compile_fds(descriptors)?;
    Ok(())
}
