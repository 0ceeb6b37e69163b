//! Enforces private networks and isolation on the receiving host, for the clients whose own agent does not.
//!
//! It lists the rejected clients. An allowed one may connect before the leader knows its address, as in a `post_start` hook.

use super::rules::Desired;
use super::ruleset::{Ruleset, Term};
use crate::model::HostPort;
use crate::policy::{self, Denial};

pub(super) fn add_boundaries(desired: &Desired<'_>, ruleset: &mut Ruleset) {
    let older: Vec<_> =
        desired.peers().filter(|host| host.ignores_boundaries).map(|host| host.subnet).collect();
    if older.is_empty() {
        return;
    }
    for client in desired.directory.workloads.values() {
        let closed = desired
            .containers
            .iter()
            .filter(|(_, target)| matches!(policy::check(client, target), Err(Denial::Group(_))));
        let closed: Vec<_> = closed.map(|(address, _)| *address).collect();
        let sources = client.instances.iter().map(|instance| instance.address);
        for from in sources
            .filter(|from| !closed.is_empty() && older.iter().any(|subnet| subnet.contains(from)))
        {
            for to in &closed {
                ruleset.add("barred", Term::Pair(from, *to), None);
            }
        }
    }
    // A published port is open to everyone, and the client's host has already translated it.
    for (address, target) in desired.containers {
        for published in target.published.iter().filter(|published| !published.is_loopback) {
            ruleset.add(
                "exposed",
                Term::Socket(*address, HostPort { number: published.target, ..published.port }),
                None,
            );
        }
    }
}
