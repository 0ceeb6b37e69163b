//! Issues certificates to hosts that join, and to nodes that renew theirs.

use std::time::Duration;

use pki::api::{Cluster, HOLD_MAX_MS, Join};
use pki::{Leaf, Peer, Presented, Subject};
use platform_state::nodes::{Command, State};
use tokio::time::{Instant, sleep};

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

fn as_node(caller: Caller, peer: &Peer) -> Caller {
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
    names
        .try_for_each(|it| platform_state::nodes::check_name(it))
        .map_err(OperatorError::Invalid)?;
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
             it again, delete its --work-dir and run `mesolith join` (node {name:?})"
        ))),
    }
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
    if let Some((peer, (name, node))) =
        presented.identify(&current, now(master)).zip(presented.leaf.node())
        && current.node(&name) != Some(&node)
    {
        decide(master, term, as_node(caller, peer), Command::RecordCertificate { name, node })
            .await?;
    }
    let deadline = Instant::now() + hold;
    loop {
        current = state(master);
        let subject = recognize(&current, presented)?;
        let generation = current.authority().map_or(0, |it| it.generation);
        if !presented.is_trusted || presented.leaf.is_due(generation, now(master)) {
            let issued = authority::current(master, &current)?.issue(
                &subject,
                &presented.leaf.public_key,
                now(master),
            );
            return Ok(Cluster {
                certificate: Some(issued.map_err(unavailable)?),
                ..cluster(master, &current)?
            });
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
