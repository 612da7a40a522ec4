//! Compiles the part of etcd's API that the benchmark compares with, and the API that the example in Rust uses.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed=../proto/portcullis/v1/login.proto");
    let files = ["proto/etcd.proto", "../proto/portcullis/v1/login.proto"];
    let descriptors = protox::compile(files, ["proto", "../proto"])?;
    tonic_prost_build::configure()
        .build_server(false)
        .compile_fds(descriptors)?;
    Ok(())
}
