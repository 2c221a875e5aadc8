//! Compiles `proto/` with protox, so that no `protoc` needs to be installed.

use std::error::Error;
use std::path::{Path, PathBuf};

use prost::Message;
use prost_build::{Config, Service, ServiceGenerator};

/// Every file with messages or services of its own; imports are found through `ROOT`.
const FILES: &[&str] = &[
    "kv.proto",
    "auth.proto",
    "rpc.proto",
    "v3lock.proto",
    "v3election.proto",
    "grpc/health/v1.proto",
    "cfgstore/v1/access.proto",
    "cfgstore/v1/agent.proto",
    "cfgstore/v1/change_sets.proto",
    "cfgstore/v1/environments.proto",
    "cfgstore/v1/expiring_keys.proto",
    "cfgstore/v1/history.proto",
    "cfgstore/v1/hosts.proto",
    "cfgstore/v1/invitations.proto",
    "cfgstore/v1/join.proto",
    "cfgstore/v1/keys.proto",
    "cfgstore/v1/locks.proto",
    "cfgstore/v1/names.proto",
    "cfgstore/v1/readers.proto",
    "cfgstore/v1/releases.proto",
    "cfgstore/v1/schemas.proto",
    "cfgstore/v1/secrets.proto",
    "cfgstore/v1/services.proto",
    "cfgstore/v1/notifications.proto",
    "cfgstore/v1/zookeeper.proto",
    "cfgstore/peer/v1.proto",
];

const ROOT: &str = "proto";

/// Generates a server only for the protocol between members, and for the services that the client's tests imitate.
/// The server dispatches its calls by itself.
struct Services;

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, code: &mut String) {
        let is_imitated = ["Agent", "History", "Watch"].contains(&service.name.as_str());
        tonic_prost_build::configure()
            .build_server(is_imitated || service.package == "cfgstore.peer.v1")
            .service_generator()
            .generate(service, code);
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={ROOT}");
    let files = FILES.iter().map(|file| Path::new(ROOT).join(file));
    let descriptors = protox::compile(files, [ROOT])?;
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    // Only the generated code needs the comments and their positions. Decoded, they would occupy megabytes.
    let mut embedded = descriptors.clone();
    for file in &mut embedded.file {
        file.source_code_info = None;
    }
    std::fs::write(out.join("descriptors.bin"), embedded.encode_to_vec())?;
    Config::new()
        .service_generator(Box::new(Services))
        // Keys and values share the buffer they arrived in instead of being copied out of it.
        .bytes(["."])
        .compile_fds(descriptors)?;
    Ok(())
}
