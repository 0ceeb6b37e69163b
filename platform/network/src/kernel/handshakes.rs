//! Observes the `WireGuard` handshakes with other hosts, and restarts those that do not complete.
//!
//! Hosts receive a change together, so their first handshakes often cross. Each side then discards its own, and both time out.
//! Only the host with the lower address starts again, so the second attempt crosses nothing.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use super::wireguard;
use crate::model::Host;

/// The pause before a check grows with the age of the peers, so that a distant one gets the time that it needs.
const PAUSE_MIN: Duration = Duration::from_millis(400);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this long, a tunnel in use is left to `WireGuard`'s own timers.
const REPAIR_PERIOD: Duration = Duration::from_secs(30);

/// The handshakes with one list of peers.
#[derive(Debug)]
pub(super) struct Handshakes {
    began: Instant,
    due: Instant,
    /// The addresses of this host and of the peers with a session, or none without an interface.
    pub(super) linked: Vec<Ipv4Addr>,
}

impl Handshakes {
    pub(super) fn new() -> Self {
        let began = Instant::now();
        Self { began, due: began + PAUSE_MIN, linked: Vec::new() }
    }

    /// Checks the handshakes if that is due. Those of a trial are checked for as long as it lasts.
    pub(super) fn check(
        &mut self,
        directory: &Path,
        own: Ipv4Addr,
        peers: &[Host],
        is_trial: bool,
    ) {
        let is_repairing = self.began.elapsed() < REPAIR_PERIOD && self.linked.len() <= peers.len();
        if Instant::now() < self.due || !is_repairing && !is_trial {
            return;
        }
        self.linked = observe(directory, own, peers, is_repairing).unwrap_or_default();
        self.due = Instant::now() + (self.began.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX);
    }
}

fn observe(
    directory: &Path,
    own: Ipv4Addr,
    peers: &[Host],
    is_repairing: bool,
) -> io::Result<Vec<Ipv4Addr>> {
    let sessions = wireguard::sessions()?;
    let has_session =
        |peer: &Host| peer.public_key.as_ref().is_some_and(|it| sessions.contains(it));
    let is_kept =
        |peer: &&Host| has_session(peer) || peer.public_key.is_none() || peer.address < own;
    let kept: Vec<_> = peers.iter().filter(is_kept).cloned().collect();
    if is_repairing && kept.len() < peers.len() {
        // A peer that is added again starts a handshake at once.
        wireguard::configure(directory, &kept)?;
        wireguard::configure(directory, peers)?;
    }
    Ok(peers.iter().filter(|it| has_session(it)).map(|it| it.address).chain([own]).collect())
}
