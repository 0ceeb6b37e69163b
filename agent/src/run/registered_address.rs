//! Keeps a registered agent's IP address across restarts. The masters tie the agent's id to that address, and shut
//! down an agent that returns with another, which kills its tasks.

use std::net::{IpAddr, UdpSocket};
use std::{fs, io};

use agent_config::Flags;
use agent_core::state::State;

use super::address::source_address;
use super::error::RunError;

/// The address that the latest start advertised, relative to the work directory.
const FILE: &str = "meta/address";

/// Returns the address to advertise instead of `detected`, which changes when a master's name stops or starts resolving.
///
/// After a reboot there are no tasks to protect, and the agent only avoids a change to loopback.
pub(super) fn kept(
    config: &Flags,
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

/// Records the advertised address for the next start. Fails if it has changed while the agent has running tasks.
pub(super) fn record(config: &Flags, advertised: IpAddr, has_tasks: bool) -> Result<(), RunError> {
    let path = config.work_dir.join(FILE);
    match read(config) {
        Some(previous) if previous == advertised => {}
        Some(previous) if has_tasks => {
            let source = io::Error::other(format!(
                "the agent's address changed from {previous} to {advertised}, for which the masters would kill its tasks; \
                 restore the old address, or remove this file once the agent is unreachable"
            ));
            return Err(RunError::File { path, source });
        }
        _ => {
            // A full disk must not prevent recovery.
            if let Err(error) = fs::write(&path, advertised.to_string()) {
                tracing::warn!("cannot update {}: {error}", path.display());
            }
        }
    }
    Ok(())
}

fn is_detected(config: &Flags) -> bool {
    config.advertise_ip.is_none() && config.ip().is_unspecified()
}

fn read(config: &Flags) -> Option<IpAddr> {
    fs::read_to_string(config.work_dir.join(FILE)).ok()?.parse().ok()
}

/// Infers the address if none is recorded: the one on the route to the first master.
fn infer(config: &Flags, hostname: &str) -> Option<IpAddr> {
    if config.hostname.is_none() {
        // An agent on loopback is named after its address.
        return hostname.parse().ok();
    }
    source_address(config.ip(), config.master.peers().first()?)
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
            let flags = format!(
                "--master 127.0.0.1:1 --allow-unauthenticated --work_dir {}{flags}",
                work.path().display()
            );
            let config = parse(&flags).expect("valid flags");
            let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
            if let Some(recorded) = recorded {
                record(&config, ip(recorded), false).expect("recorded");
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

    #[test]
    fn an_agent_with_tasks_rejects_a_new_address() {
        let work = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(work.path().join("meta")).expect("created");
        let flags = format!("--master m:1 --work_dir {} --ip 127.0.0.1", work.path().display());
        let config = parse(&flags).expect("valid flags");
        let (old, new) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        record(&config, old, true).expect("the first start");
        record(&config, new, true).expect_err("a change with tasks");
        assert_eq!(read(&config), Some(old));
        record(&config, new, false).expect("a change without tasks");
        assert_eq!(read(&config), Some(new));
    }
}
