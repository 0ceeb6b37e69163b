//! Keeps a registered agent's detected IP address across restarts. The masters tie the agent's id to that address, and shut
//! down an agent that returns with another, which kills its tasks.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use agent_config::Config;
use agent_core::state::State;

use super::address::source_address;

/// The detected address that the latest start advertised, relative to the work directory.
const FILE: &str = "meta/address";

/// Returns the address to advertise instead of `detected`, which changes when a master's name stops or starts resolving.
///
/// After a reboot there are no tasks to protect, and the agent only avoids a change to loopback.
pub(super) fn kept(
    config: &Config,
    state: &State,
    detected: IpAddr,
    has_rebooted: bool,
) -> Option<IpAddr> {
    if !is_detected(config) || state.identity.is_none() || (has_rebooted && !detected.is_loopback())
    {
        return None;
    }
    let registered = state.taken.as_ref()?;
    let previous = read(config).or_else(|| infer(config, &registered.hostname))?;
    // Binding fails if the host no longer has the address.
    (previous != detected && UdpSocket::bind((previous, 0)).is_ok()).then_some(previous)
}

/// Records the advertised address for the next start. A failure, as on a full disk, does not prevent recovery.
pub(super) fn record(config: &Config, advertised: IpAddr) {
    let (path, address) = (config.work_dir.join(FILE), is_detected(config).then_some(advertised));
    if read(config) == address {
        return;
    }
    let result = match address {
        Some(ip) => fs::write(&path, ip.to_string()),
        None => fs::remove_file(&path),
    };
    if let Err(error) = result {
        tracing::warn!("cannot update {}: {error}", path.display());
    }
}

fn is_detected(config: &Config) -> bool {
    config.advertise_ip.is_none() && config.ip.is_unspecified()
}

fn read(config: &Config) -> Option<IpAddr> {
    fs::read_to_string(config.work_dir.join(FILE)).ok()?.parse().ok()
}

/// Infers the address of a release that recorded none: the one on the route to the first master, or else loopback.
fn infer(config: &Config, hostname: &str) -> Option<IpAddr> {
    if config.hostname.is_none() {
        // An agent on loopback is named after its address.
        return hostname.parse().ok();
    }
    let routed = source_address(config.ip, &config.master.first_peer()?);
    Some(routed.unwrap_or(Ipv4Addr::LOCALHOST.into()))
}

#[cfg(test)]
mod tests {
    use agent_core::state::Identity;
    use agent_core::state::wire::Wire;
    use protocol::v1::AgentInfo;

    use super::*;
    use crate::testing::parse;

    #[test]
    fn a_registered_agent_keeps_an_address_that_the_host_still_has() {
        let (local, remote) = ("127.0.0.1", "203.0.113.7");
        for (flags, hostname, recorded, detected, has_rebooted, expected) in [
            ("", "node1", Some(local), remote, false, Some(local)),
            ("", "node1", Some(local), local, false, None),
            ("", "node1", Some(local), remote, true, None),
            ("", "node1", Some(local), "127.0.0.2", true, Some(local)),
            ("", "node1", Some(remote), local, false, None),
            ("", "node1", None, remote, false, None),
            ("", local, None, remote, false, Some(local)),
            (" --hostname node1", "node1", None, remote, false, Some(local)),
            (" --advertise_ip 203.0.113.7", local, None, remote, false, None),
        ] {
            let work = tempfile::tempdir().expect("a temporary directory");
            fs::create_dir(work.path().join("meta")).expect("created");
            let flags = format!("--master 127.0.0.1:1 --work_dir {}{flags}", work.path().display());
            let config = parse(&flags).expect("valid flags");
            let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
            if let Some(recorded) = recorded {
                record(&config, ip(recorded));
            }
            let info = AgentInfo { hostname: hostname.to_owned(), ..AgentInfo::default() };
            let mut state = State { taken: Some(Wire(info)), ..State::default() };
            assert_eq!(kept(&config, &state, ip(detected), has_rebooted), None, "without an id");
            state.identity =
                Some(Identity { cluster_id: "c".to_owned(), agent_id: "a".to_owned() });
            let found = kept(&config, &state, ip(detected), has_rebooted);
            assert_eq!(found, expected.map(ip), "{flags}: {hostname}, {recorded:?} to {detected}");
        }
    }
}
