//! The value of `--default-container-dns`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Resolver settings, in the form that CNI results and Mesos share.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dns {
    pub nameservers: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// Default resolver settings by container type and network.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ContainerDns {
    mesos: Vec<NetworkDns>,
    docker: Vec<NetworkDns>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NetworkDns {
    network_mode: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    network_name: Option<String>,
    dns: Dns,
}

impl ContainerDns {
    /// Returns the settings that name the network, or else the default of its mode.
    pub fn find(&self, is_docker: bool, network: &str) -> Option<&Dns> {
        let (entries, mode) = match (is_docker, network) {
            (true, "bridge") => (&self.docker, "BRIDGE"),
            (true, _) => (&self.docker, "USER"),
            (false, _) => (&self.mesos, "CNI"),
        };
        let named = |name| {
            entries.iter().find(|it| it.network_mode == mode && it.network_name.as_deref() == name)
        };
        named(Some(network)).or_else(|| named(None)).map(|entry| &entry.dns)
    }
}

pub(crate) fn parse(text: &str) -> Result<ContainerDns, String> {
    let all: ContainerDns = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let mut seen = BTreeSet::new();
    for (entries, modes) in [(&all.mesos, &["CNI"][..]), (&all.docker, &["BRIDGE", "USER"])] {
        for NetworkDns { network_mode: mode, network_name, dns } in entries {
            if !modes.contains(&mode.as_str()) {
                return Err(format!("network_mode '{mode}' must be {}", modes.join(" or ")));
            }
            if !seen.insert((mode, network_name)) {
                return Err(format!("two {mode} entries have the same network_name"));
            }
            if let Some(server) = dns.nameservers.iter().find(|it| it.parse::<IpAddr>().is_err()) {
                return Err(format!("name server '{server}' is not an IP address"));
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_network_takes_precedence() {
        let all = parse(
            r#"{"mesos":[{"network_mode":"CNI","dns":{"domain":"any"}},
                {"network_mode":"CNI","network_name":"blue","dns":{"domain":"blue"}}],
                "docker":[{"network_mode":"BRIDGE","dns":{"domain":"bridge"}}]}"#,
        );
        let all = all.expect("valid settings");
        let found = [(false, "blue"), (false, "red"), (true, "bridge"), (true, "blue")]
            .map(|(is_docker, name)| all.find(is_docker, name).map(|dns| dns.domain.as_str()));
        assert_eq!(found, [Some("blue"), Some("any"), Some("bridge"), None]);
    }

    #[test]
    fn invalid_entries_are_rejected() {
        for (entries, expected) in [
            (r#"{"network_mode":"HOST","dns":{}}"#, "must be CNI"),
            (r#"{"network_mode":"CNI","dns":{"nameservers":["a"]}}"#, "not an IP address"),
            (r#"{"network_mode":"CNI","dns":{}},{"network_mode":"CNI","dns":{}}"#, "the same"),
        ] {
            let error = parse(&format!(r#"{{"mesos":[{entries}]}}"#)).expect_err(entries);
            assert!(error.contains(expected), "{error}");
        }
    }
}
