//! Generates the channel's protobuf messages.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(["channel.proto"], ["proto", "../../protocol/proto"])?;
    let mut config = prost_build::Config::new();
    for name in ["FromAgent", "ToAgent", "LaunchGroup"] {
        config
            .extern_path(format!(".mesolith.agents.{name}"), format!("::protocol::agents::{name}"));
    }
    // Without `Debug`, no credential can reach a log.
    config.skip_debug(["."]).btree_map(["."]).extern_path(".mesos.v1", "::protocol::v1");
    Ok(config.compile_fds(descriptors)?)
}
