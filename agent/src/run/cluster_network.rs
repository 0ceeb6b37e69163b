//! Derives the agent's part in the cluster network from its flags.

use std::net::IpAddr;

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_containers::isolators::registry::Isolation;
use network::host::Config;

use super::error::RunError;

pub(super) fn config(
    flags: &Flags,
    address: IpAddr,
    isolation: &Isolation,
) -> Result<Config, RunError> {
    let refusal = if flags.no_cluster_network {
        Some("the agent runs with --no-cluster-network")
    } else if !isolation.optional.contains(&IsolatorKind::Network) {
        Some(
            "the agent lacks the isolator network/cni; run it as root with --containerizers=docker,mesos",
        )
    } else {
        None
    };
    let executable = match &flags.launcher_exe {
        Some(executable) => executable.clone(),
        None => std::env::current_exe().map_err(RunError::Executable)?,
    };
    let dns = &flags.cluster_dns;
    let cluster_dns = dns.cluster_dns.as_ref().map(|_| (dns.domain().to_string(), dns.address()));
    Ok(Config { address, executable, cluster_dns, refusal: refusal.map(str::to_owned) })
}
