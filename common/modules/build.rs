//! Generates the messages of the module API, a typed constant per method, and the descriptor set.

use std::fmt::Write;
use std::path::PathBuf;

use prost::Message;
use prost_build::{Method, Service, ServiceGenerator};

struct MethodConstants;

impl ServiceGenerator for MethodConstants {
    fn generate(&mut self, service: Service, code: &mut String) {
        let Service { name: kind, package, methods, .. } = service;
        let _ = writeln!(code, "pub struct {kind}; impl {kind} {{");
        let _ = writeln!(code, "pub const KIND: &str = \"{kind}\";");
        for Method { name, proto_name, input_type, output_type, .. } in methods {
            let _ = writeln!(
                code,
                "pub const {}: crate::Method<{input_type}, {output_type}> = \
                 crate::Method::new(\"/{package}.{kind}/{proto_name}\", \"{kind}/{proto_name}\");",
                name.to_uppercase()
            );
        }
        code.push_str("}\n");
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    println!("cargo::rerun-if-changed=../../protocol/proto/mesos/v1/mesos.proto");
    let descriptors =
        protox::compile(["mesolith/modules/v1.proto"], ["proto", "../../protocol/proto"])?;
    let mut stripped = descriptors.clone();
    for file in &mut stripped.file {
        file.source_code_info = None;
    }
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.binpb"), stripped.encode_to_vec())?;
    prost_build::Config::new()
        .btree_map(["."])
        .extern_path(".mesos.v1", "::protocol::v1")
        .service_generator(Box::new(MethodConstants))
        .compile_fds(descriptors)?;
    Ok(())
}
