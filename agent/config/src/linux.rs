//! Flags for Linux namespaces, capabilities, seccomp and devices.

use std::path::PathBuf;

use clap::Args;
use protocol::json::{from_slice, to_vec};
use protocol::size_text;
use protocol::v1::{CapabilityInfo, DeviceAccess};
use serde::Serialize;

use crate::listing::{self, listed_as};

/// Defaults and limits for the kernel features of containers.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct LinuxFlags {
    /// Size of a private `/dev/shm` if the container specifies none, such as `64MB` (`namespaces/ipc`). Default: half
    /// of the host's memory
    #[arg(long, env = "MESOLITH_DEFAULT_CONTAINER_SHM_SIZE", value_parser = size_text::parse)]
    #[serde(serialize_with = "listing::size")]
    pub default_container_shm_size: Option<u64>,

    /// Reject containers that request the agent's IPC namespace (`namespaces/ipc`)
    #[arg(long, env = "MESOLITH_DISALLOW_SHARING_AGENT_IPC_NAMESPACE")]
    pub disallow_sharing_agent_ipc_namespace: bool,

    /// Reject containers that request the agent's PID namespace (`namespaces/pid`)
    #[arg(long, env = "MESOLITH_DISALLOW_SHARING_AGENT_PID_NAMESPACE")]
    pub disallow_sharing_agent_pid_namespace: bool,

    /// Capabilities of containers that request none (`linux/capabilities`): `{"capabilities":["NET_RAW"]}`. Default:
    /// those of the container's user
    #[arg(
        long,
        env = "MESOLITH_EFFECTIVE_CAPABILITIES",
        value_name = "JSON",
        value_parser = parse_capabilities
    )]
    #[serde(serialize_with = "listing::message")]
    pub effective_capabilities: Option<CapabilityInfo>,

    /// Capabilities that containers may request (`linux/capabilities`), in the format of --effective-capabilities.
    /// Default: all
    #[arg(
        long,
        env = "MESOLITH_BOUNDING_CAPABILITIES",
        value_name = "JSON",
        value_parser = parse_capabilities
    )]
    #[serde(serialize_with = "listing::message")]
    pub bounding_capabilities: Option<CapabilityInfo>,

    /// Directory of seccomp profiles in Docker's format (`linux/seccomp`)
    #[arg(long, env = "MESOLITH_SECCOMP_CONFIG_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub seccomp_config_dir: Option<PathBuf>,

    /// Seccomp profile for containers that specify none (`linux/seccomp`). Default: a built-in profile
    #[arg(long, env = "MESOLITH_SECCOMP_PROFILE_NAME")]
    pub seccomp_profile_name: Option<String>,

    /// Devices that containers may use in addition to the defaults (`cgroups/devices`):
    /// `{"allowed_devices":[{"device":{"path":"/dev/kvm"},"access":{"read":true,"write":true}}]}`
    #[arg(
        long,
        env = "MESOLITH_ALLOWED_DEVICES",
        value_name = "JSON",
        value_parser = parse_devices
    )]
    pub allowed_devices: Option<Devices>,
}

/// The value of `--allowed-devices`.
#[derive(Debug, Clone, PartialEq)]
pub struct Devices(Vec<DeviceAccess>);

impl Devices {
    fn to_json(&self) -> String {
        let all: Vec<_> =
            self.0.iter().map(|it| String::from_utf8_lossy(&to_vec(it)).into_owned()).collect();
        format!(r#"{{"allowed_devices":[{}]}}"#, all.join(","))
    }
}

impl LinuxFlags {
    pub fn allowed_devices(&self) -> &[DeviceAccess] {
        self.allowed_devices.as_ref().map_or(&[], |devices| &devices.0)
    }
}

listed_as!(Devices => |devices| devices.to_json());

fn parse_capabilities(text: &str) -> Result<CapabilityInfo, String> {
    from_slice(text.as_bytes()).map_err(|error| error.to_string())
}

fn parse_devices(text: &str) -> Result<Devices, String> {
    let document: serde_json::Value =
        serde_json::from_str(text).map_err(|error| error.to_string())?;
    let Some(list) = document["allowed_devices"].as_array() else {
        return Err("missing list 'allowed_devices'".to_owned());
    };
    let read = |device: &serde_json::Value| {
        from_slice(device.to_string().as_bytes()).map_err(|error| error.to_string())
    };
    list.iter().map(read).collect::<Result<_, _>>().map(Devices)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowed_devices_round_trip() {
        let text = r#"{"allowed_devices":[{"device":{"path":"/dev/kvm"},"access":{"read":true}}]}"#;
        assert_eq!(parse_devices(text).map(|devices| devices.to_json()).as_deref(), Ok(text));
        for invalid in ["", "{}", "[]", r#"{"allowed_devices":[{}]}"#] {
            parse_devices(invalid).expect_err(invalid);
        }
    }
}
