//! Passes a value to the parser of any of the agent's flags.

use std::io::Write;
use std::sync::LazyLock;

use clap::{Arg, Args, Command};
use protocol::access::{Credential, Credentials};

use crate::seeds::{self, Seeds};

/// The flags whose parsers accept an absolute path without opening it.
const PATHS: [&str; 2] = ["isolation", "sandbox-directory"];

static AGENT: LazyLock<Command> =
    LazyLock::new(|| agent_config::Flags::augment_args(Command::new("agent")));

/// Returns whether the value is valid. That of `--credential` is the content of its file.
pub(crate) fn run(name: &str, value: &str) -> bool {
    if name == "credential" {
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(value.as_bytes()).expect("a writable file");
        return Credential::load(file.path()).is_ok() || Credentials::load(file.path()).is_ok();
    }
    let flag = AGENT.get_arguments().find(|it| it.get_long() == Some(name));
    let Some(flag) = flag.filter(|_| !may_open_file(name, value)) else { return false };
    let alone = Arg::new("value")
        .value_parser(flag.get_value_parser().clone())
        .value_delimiter(flag.get_value_delimiter());
    Command::new("agent").arg(alone).try_get_matches_from(["agent", "--", value]).is_ok()
}

fn may_open_file(name: &str, value: &str) -> bool {
    name == "acls" || value.contains("file://") || value.starts_with('/') && !PATHS.contains(&name)
}

/// Returns each flag's default, and a sample of each format that has none.
pub(crate) fn seeds() -> Seeds {
    let mut all = seeds::inline(&[
        r#"--allowed-devices={"allowed_devices":[{"device":{"path":"/dev/a"},"access":{"read":true}}]}"#,
        "--cluster-dns=a.example:53,[::1]:53",
        "--cluster-dns-address=10.0.0.1",
        "--container-ports-isolated-range=[1-5,7-9]",
        "--credential=a b\nc d",
        r#"--credential={"credentials":[{"principal":"a","secret":"b"}]}"#,
        r#"--default-container-dns={"mesos":[{"network_mode":"CNI","dns":{"nameservers":["10.0.0.1"]}}]}"#,
        r#"--default-container-info={"type":"MESOS","volumes":[{"container_path":"a","mode":"RW"}]}"#,
        r#"--docker-config={"auths":{"https://a.example:443/v1":{"auth":"YTpi"}},"credHelpers":{"b":"c"}}"#,
        r#"--effective-capabilities={"capabilities":["NET_RAW"]}"#,
        "--egress-rate-per-cpu=1MB",
        r#"--executor-environment-variables={"A":"b"}"#,
        r#"--image-gc-config={"image_disk_headroom":0.1,"excluded_images":[{"type":"DOCKER","docker":{"name":"a"}}]}"#,
        "--image-provisioner-backend=overlay",
        "--isolation=cgroups/all,gpu/nvidia,/a,b",
        "--load-threshold-5min=7.5",
        "--logrotate-stdout-options=rotate 9\ncompress",
        "--master=master@a.example:5050,http://[::1]:5050/",
        "--network-bridge-subnet=172.30.0.0/16",
    ]);
    all.extend(AGENT.get_arguments().filter_map(|flag| {
        let (name, value) = (flag.get_long()?, flag.get_default_values().first()?.to_str()?);
        (!may_open_file(name, value)).then(|| format!("--{name}={value}").into_bytes())
    }));
    all
}
