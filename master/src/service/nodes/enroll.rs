//! Issues certificates to hosts that join, and to nodes that renew theirs.

use std::time::Duration;

use pki::api::{Cluster, HOLD_MAX_MS, Join};
use pki::{Leaf, Peer, Presented, Role, Subject};
use platform_state::nodes::{self, Command, Node, State};
use tokio::time::{Instant, sleep};

use super::administer::next_authority;
use super::registration::is_vacant;
use super::{authority, decide, masters, now, state, unavailable};
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

/// How often a held request checks for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A node checks its certificate at least this often in its lifetime.
const CHECKS_PER_LIFETIME: u64 = 8;

/// Describes how to reach and trust the cluster.
pub(crate) fn cluster(master: &Master, state: &State) -> Result<Cluster, OperatorError> {
    if !state.is_managed() {
        // This names the cause.
        authority::current(master, state)?;
    }
    let masters = masters(master);
    let version = version(state, &masters);
    Ok(Cluster {
        trusted: state.trusted(),
        chain: String::new(),
        masters,
        now_ms: now(master).0,
        version,
        certificate: None,
        node: None,
    })
}

fn version(state: &State, masters: &[String]) -> String {
    let generation = state.authority().map_or(0, |it| it.generation);
    format!("{generation} {} {}", state.oldest_generation(), masters.join(","))
}

pub(crate) fn as_node(caller: Caller, peer: &Peer) -> Caller {
    Caller { principal: Some(peer.principal().as_str().into()), is_proven: true, ..caller }
}

/// Adds a node with the key that it has presented.
pub(crate) async fn join(
    master: &Master,
    (term, caller): (u64, Caller),
    presented: &Presented,
    Join { token, secret, node: subject }: Join,
) -> Result<Cluster, OperatorError> {
    let (state, hash) = (state(master), pki::fingerprint(secret.as_bytes()));
    let cluster = cluster(master, &state)?;
    // Checked before the command too, so that an anonymous client causes no work in the leader loop.
    let checked = state.check_token(master.now(), &token, &hash);
    checked.map_err(|rejection| OperatorError::Forbidden(rejection.to_string()))?;
    let mut names = subject.alt_names.iter().chain([&subject.name]);
    names.try_for_each(|it| nodes::check_name(it)).map_err(OperatorError::Invalid)?;
    let issued = authority::current(master, &state)?.issue(
        &subject,
        &presented.leaf.public_key,
        now(master),
    );
    let certificate = issued.map_err(|error| OperatorError::Invalid(error.to_string()))?;
    let node = Leaf::from_pem(&certificate).and_then(|it| it.node());
    let (name, node) = node.ok_or_else(|| unavailable("the new certificate is malformed"))?;
    let caller = as_node(caller, &Peer::node(node.role.into(), name.clone()));
    let command = Command::JoinNode { token: token.into(), hash: hash.into(), name, node };
    decide(master, term, caller, command).await?;
    Ok(Cluster { certificate: Some(certificate), ..cluster })
}

/// Returns the node that has the presented key. Its certificate may have expired, or come from a retired CA.
pub(crate) fn recognize(state: &State, presented: &Presented) -> Result<Subject, OperatorError> {
    let leaf = &presented.leaf;
    let Some((name, claimed)) = leaf.node() else {
        return Err(OperatorError::Forbidden("the client certificate is not a node's".to_owned()));
    };
    match state.node(&name) {
        Some(known) if known.key == leaf.key => Ok(Subject::of(&name, known)),
        _ if presented.identify(state, pki::now()).is_some() => Ok(Subject::of(&name, &claimed)),
        _ => Err(OperatorError::Forbidden(format!(
            "this host is not a node of the cluster: it was removed, or the cluster was restored without it; to add \
             it again, run `mesolith join` with a new token (node {name:?})"
        ))),
    }
}

/// Records a certificate that differs from its node's record.
async fn record(
    master: &Master,
    (term, caller): (u64, Caller),
    current: &State,
    presented: &Presented,
) -> Result<(), OperatorError> {
    let Some((name, node)) = presented.leaf.node() else { return Ok(()) };
    let (known, peer) = (current.node(&name), presented.identify(current, now(master)));
    let caller = as_node(caller, &Peer::node(node.role.into(), name.clone()));
    let changed = known.filter(|it| {
        it.key == node.key
            && (it.role, it.ip, &it.alt_names) != (node.role, node.ip, &node.alt_names)
    });
    // A master issues its own certificate when it moves, because there may be no leader until it has.
    let has_moved =
        |it: &Node| peer.is_some() && node.role == nodes::Role::Master && it.expires < node.expires;
    // A restore has lost the change. A former master can forge the certificates of earlier CAs.
    let is_later = |it: &Node| (it.generation, it.expires) < (node.generation, node.expires);
    let is_lost = |it: &Node| {
        presented.is_trusted
            && current.authority().is_some_and(|it| it.generation == node.generation)
            && is_later(it)
    };
    let is_demoted = |it: &Node| (it.role, node.role) == (nodes::Role::Master, nodes::Role::Agent);
    let accepted = match changed {
        Some(known) if has_moved(known) || is_lost(known) => Some(node.clone()),
        // A node may give up its role anyway, so its key is enough for that.
        Some(known) if is_demoted(known) && is_later(known) => {
            let kept = known.alt_names.iter().filter(|it| node.alt_names.contains(it));
            Some(Node { role: node.role, alt_names: kept.cloned().collect(), ..known.clone() })
        }
        _ => None,
    };
    if let Some(node) = accepted {
        let mut next = None;
        if changed.is_some_and(is_demoted) {
            next = Some(next_authority(master, term, None).await?);
        }
        let swaps = is_vacant(master, current, &node).await;
        let result =
            decide(master, term, caller, Command::ChangeNode { name, node, swaps, next }).await;
        result.map_err(|error| {
            unavailable(format!("cannot record this node's address and role: {error:?}"))
        })?;
    } else if peer.is_some() && known != Some(&node) {
        decide(master, term, caller, Command::RecordCertificate { name, node }).await?;
    }
    Ok(())
}

/// Records the node's certificate, and responds when the cluster differs from `seen` or the certificate is due.
pub(crate) async fn renew(
    master: &Master,
    (term, caller): (u64, Caller),
    presented: &Presented,
    seen: &str,
) -> Result<Cluster, OperatorError> {
    let mut current = state(master);
    let stored = current.authority().ok_or_else(|| unavailable("the cluster has no CA yet"))?;
    let hold = Duration::from_millis(HOLD_MAX_MS.min(stored.lifetime_ms / CHECKS_PER_LIFETIME));
    record(master, (term, caller), &current, presented).await?;
    let deadline = Instant::now() + hold;
    loop {
        current = state(master);
        if let Some(renewed) = issue_if_due(master, &current, presented)? {
            return Ok(renewed);
        }
        if Instant::now() >= deadline || version(&current, &masters(master)) != seen {
            return cluster(master, &current);
        }
        sleep(POLL_INTERVAL).await;
        if master.leadership.now() != LeaderStatus::Leading(term) {
            return Err(unavailable("this master no longer leads"));
        }
    }
}

/// Issues a certificate if the presented one is untrusted, old, or no longer describes its node.
pub(crate) fn issue_if_due(
    master: &Master,
    state: &State,
    presented: &Presented,
) -> Result<Option<Cluster>, OperatorError> {
    let (subject, leaf) = (recognize(state, presented)?, &presented.leaf);
    let is_outdated = leaf.node().map(|(name, it)| Subject::of(&name, &it)).is_some_and(|named| {
        (named.role, subject.role) != (Role::Master, Role::Master) && !named.matches(&subject)
    });
    let generation = state.authority().map_or(0, |it| it.generation);
    if presented.is_trusted && !is_outdated && !leaf.is_due(generation, now(master)) {
        return Ok(None);
    }
    let issued = authority::current(master, state)?.issue(&subject, &leaf.public_key, now(master));
    Ok(Some(Cluster { certificate: Some(issued.map_err(unavailable)?), ..cluster(master, state)? }))
}
