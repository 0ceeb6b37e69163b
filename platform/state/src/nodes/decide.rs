//! The commands about nodes, and their validation.

use std::net::IpAddr;
use std::sync::Arc;

use statemachine::Time;

use super::{
    ALT_NAMES_MAX, Authority, Event, JoinToken, NODES_MAX, Node, RETIRING_MAX, Removals, Role,
    State, TOKEN_TTL_MAX_MS, TOKENS_MAX,
};
use crate::Rejection;

/// The length of a DNS name.
const NAME_BYTES_MAX: usize = 253;
const NEW_TOKEN: &str = "create another with `mesolith node token create`";

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Installs the first CA, or one of a later generation.
        InstallAuthority { authority: Authority },
        /// Stops trusting the replaced CAs, if [`State::can_retire`].
        RetireAuthorities {},
        /// Creates a join token from the hash of its secret.
        CreateJoinToken { id: Arc<str>, hash: Arc<str>, role: Role, ttl_ms: u64, creator: Option<statemachine::Principal> },
        /// Revokes a join token.
        RevokeJoinToken { id: Arc<str> },
        /// Adds a node that presents a join token. A repetition with the same key succeeds.
        JoinNode { token: Arc<str>, hash: Arc<str>, name: Arc<str>, node: Node },
        /// Records the certificate of an authenticated node, and adds the node if it is unknown, as after a restore.
        RecordCertificate { name: Arc<str>, node: Node },
        /// Changes a node's address, further names or role. A master that becomes an agent requires the `next` CA. With
        /// `swaps`, a node that is recorded at the new address gets the previous one, until it reports its own.
        ChangeNode { name: Arc<str>, node: Node, swaps: bool, next: Option<Authority> },
        /// Removes all nodes except the one with this key, after the cluster was restored on other hosts.
        RemoveOtherNodes { key: Arc<str> },
        /// Repeats the removals that a master has stored outside the journal, if the state lacks them.
        RecoverRemovals { keys: Removals },
        /// Removes a node. A master knows the CA's key, so its removal requires the `next` CA.
        RemoveNode { name: Arc<str>, next: Option<Authority> },
    }
}

pub(crate) fn decide(
    state: &crate::State,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &state.nodes;
    let event = match command {
        Command::InstallAuthority { authority } => Some(install(state, authority)?),
        _ if !state.is_managed() => {
            return Err(Rejection::Conflict(
                "this cluster has no certificate authority; see `mesolith init --help`".to_owned(),
            ));
        }
        Command::RetireAuthorities {} => {
            state.can_retire(now).then_some(Event::AuthoritiesRetired {})
        }
        Command::CreateJoinToken { id, hash, role, ttl_ms, creator } => {
            check_new_token(state, now, id, *ttl_ms)?;
            let expires = Time(now.0.saturating_add(*ttl_ms));
            let token = JoinToken {
                hash: hash.clone(),
                role: *role,
                expires,
                is_revoked: false,
                creator: creator.clone(),
            };
            Some(Event::JoinTokenCreated { id: id.clone(), token })
        }
        Command::RevokeJoinToken { id } => {
            let unknown = || Rejection::NotFound(format!("join token '{id}'"));
            let token = state.tokens.get(id).ok_or_else(unknown)?;
            (!token.is_revoked).then(|| Event::JoinTokenRevoked { id: id.clone() })
        }
        Command::JoinNode { token, hash, name, node } => {
            if state.check_token(now, token, hash)? != node.role {
                return Err(Rejection::Invalid(format!(
                    "the join token is not for a {}",
                    node.role
                )));
            }
            record(state, (name, node), Some(token))?
        }
        Command::RecordCertificate { name, node } => record(state, (name, node), None)?,
        Command::ChangeNode { name, node, swaps, next } => {
            return change(state, (name, node), *swaps, next.as_ref());
        }
        Command::RemoveOtherNodes { key } => {
            let others = state.nodes().filter(|(_, it)| it.key != *key);
            return Ok(others.map(|(name, _)| Event::NodeRemoved { name: name.clone() }).collect());
        }
        Command::RecoverRemovals { keys } => {
            let keys = state.lost_removals(keys, now);
            (!keys.is_empty()).then_some(Event::RemovalsRecovered { keys })
        }
        Command::RemoveNode { name, next } => return remove(state, name, next.as_ref()),
    };
    Ok(event.into_iter().collect())
}

fn install(state: &State, authority: &Authority) -> Result<Event, Rejection> {
    if state.authority.as_ref().is_some_and(|it| it.generation >= authority.generation) {
        return Err(Rejection::Conflict("the CA has just been rotated; retry".to_owned()));
    }
    if state.retiring.len() >= RETIRING_MAX {
        return Err(Rejection::Conflict(format!(
            "{RETIRING_MAX} rotations of the CA are incomplete; retry in ten minutes"
        )));
    }
    Ok(Event::AuthorityInstalled { authority: authority.clone() })
}

fn check_new_token(state: &State, now: Time, id: &str, ttl_ms: u64) -> Result<(), Rejection> {
    if !(1..=TOKEN_TTL_MAX_MS).contains(&ttl_ms) {
        return Err(Rejection::Invalid("a join token is valid for 1ms to 366days".to_owned()));
    }
    if state.tokens.contains_key(id) {
        return Err(Rejection::Conflict(format!("join token '{id}' exists")));
    }
    if state.tokens.values().filter(|it| it.is_usable(now)).count() >= TOKENS_MAX {
        return Err(Rejection::Conflict(format!(
            "{TOKENS_MAX} join tokens are valid; revoke some with `mesolith node token revoke`"
        )));
    }
    Ok(())
}

impl State {
    /// Returns the role that a join token grants, given the hash of its secret.
    pub fn check_token(&self, now: Time, id: &str, hash: &str) -> Result<Role, Rejection> {
        let cause = match self.tokens.get(id).filter(|token| *token.hash == *hash) {
            Some(token) if token.is_usable(now) => return Ok(token.role),
            Some(token) if now < token.expires => {
                "was revoked, by an administrator or by a rotation of the CA".to_owned()
            }
            Some(token) => format!("expired {} seconds ago", now.since_ms(token.expires) / 1000),
            None => "is unknown to this cluster".to_owned(),
        };
        Err(Rejection::Invalid(format!("the join token {cause}; {NEW_TOKEN}")))
    }
}

fn record(
    state: &State,
    (name, node): (&Arc<str>, &Node),
    token: Option<&Arc<str>>,
) -> Result<Option<Event>, Rejection> {
    if state.is_removed(&node.key) {
        return Err(Rejection::Conflict(format!(
            "node '{name}' was removed from the cluster; to add its host again, run `mesolith leave` and join"
        )));
    }
    match state.node(name) {
        Some(known) if known.key == node.key => {
            // A node can ask for certificates at any rate, but must not fill the journal.
            let step = state.authority.as_ref().map_or(0, |it| it.lifetime_ms / 4);
            let is_later = node.expires.0 > known.expires.0.saturating_add(step);
            let is_newer = (node.generation, is_later) > (known.generation, false);
            let (generation, expires) = (node.generation, node.expires);
            return Ok(is_newer.then(|| Event::NodeRenewed {
                name: name.clone(),
                generation,
                expires,
            }));
        }
        // A master that was restored on a new host has issued its own certificate.
        Some(known)
            if token.is_none() && (known.role, node.role) == (Role::Master, Role::Master) => {}
        Some(_) => {
            return Err(Rejection::Conflict(format!(
                "another node is named '{name}'; choose another --name, or run `mesolith node remove {name}`"
            )));
        }
        None => {}
    }
    check_new_node(state, name, node)?;
    let (name, node) = (name.clone(), Arc::new(node.clone()));
    Ok(Some(Event::NodeJoined { name, node, token: token.cloned() }))
}

/// Ensures that the new certificate cannot pose as another node. Only masters share names, such as a load balancer's.
fn check_new_node(state: &State, name: &str, node: &Node) -> Result<(), Rejection> {
    if state.nodes.len() >= NODES_MAX && state.node(name).is_none() {
        return Err(Rejection::Conflict(format!("the cluster has {NODES_MAX} nodes, the maximum")));
    }
    if node.alt_names.len() > ALT_NAMES_MAX {
        return Err(Rejection::Invalid(format!(
            "a node has at most {ALT_NAMES_MAX} further names"
        )));
    }
    if node.ip.is_unspecified() || node.ip.is_multicast() {
        return Err(Rejection::Invalid(format!("{} is not a host's address; set --ip", node.ip)));
    }
    let own = all_names(name, node);
    own.iter().try_for_each(|it| check_name(it).map_err(Rejection::Invalid))?;
    for (other_name, other) in state.nodes().filter(|(other, _)| ***other != *name) {
        let may_share = (node.role, other.role) == (Role::Master, Role::Master);
        let shared = if node.ip == other.ip {
            Some(node.ip.to_string())
        } else if may_share {
            None
        } else {
            all_names(other_name, other).into_iter().find(|it| own.contains(it))
        };
        if let Some(shared) = shared.or_else(|| (node.key == other.key).then(|| "the key".into())) {
            return Err(Rejection::Conflict(format!(
                "{shared} belongs to node '{other_name}'; choose another --ip or --name, or run `mesolith node \
                 remove {other_name}`"
            )));
        }
    }
    Ok(())
}

/// Lists what a node's certificate is valid for, each in its canonical spelling.
pub(super) fn all_names(name: &str, node: &Node) -> Vec<String> {
    let canonical = |it: &str| {
        it.parse::<IpAddr>().map_or_else(|_| it.to_ascii_lowercase(), |ip| ip.to_string())
    };
    let names = node.alt_names.iter().map(|it| &**it).chain([name]);
    names.map(canonical).chain([node.ip.to_string()]).collect()
}

/// Checks that a node's name, or one of its further names, is a DNS name or an IP address.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-' || it == b'_')
    };
    if name.parse::<IpAddr>().is_ok()
        || (name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label))
    {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_BYTES_MAX).collect();
    Err(format!("{shown:?} is neither a DNS name nor an IP address"))
}

fn remove(
    state: &State,
    name: &Arc<str>,
    next: Option<&Authority>,
) -> Result<Vec<Event>, Rejection> {
    let node = state.node(name).ok_or_else(|| Rejection::NotFound(format!("node '{name}'")))?;
    let mut events = vec![Event::NodeRemoved { name: name.clone() }];
    if node.role == Role::Master {
        events.push(retire_master(state, name, next)?);
    }
    Ok(events)
}

/// Replaces the CA, whose key the former master knows.
fn retire_master(state: &State, name: &str, next: Option<&Authority>) -> Result<Event, Rejection> {
    if state.nodes().filter(|(_, it)| it.role == Role::Master).count() == 1 {
        return Err(Rejection::Conflict(format!(
            "'{name}' is the only master; join another first"
        )));
    }
    let missing = || Rejection::Invalid("the removal of a master requires a new CA".to_owned());
    install(state, next.ok_or_else(missing)?)
}

fn change(
    state: &State,
    (name, node): (&Arc<str>, &Node),
    swaps: bool,
    next: Option<&Authority>,
) -> Result<Vec<Event>, Rejection> {
    let known = state.node(name).filter(|it| it.key == node.key);
    let known = known.ok_or_else(|| Rejection::NotFound(format!("node '{name}'")))?;
    if (known.role, known.ip, &known.alt_names) == (node.role, node.ip, &node.alt_names) {
        return Ok(Vec::new());
    }
    let mut changes = vec![(name.clone(), Arc::new(node.clone()))];
    let displaced = state.nodes().find(|(other, it)| swaps && it.ip == node.ip && *other != name);
    // An agent at a master's address could pose as that master.
    if let Some((other, it)) =
        displaced.filter(|(_, it)| it.role == Role::Agent || known.role == Role::Master)
    {
        changes.push((other.clone(), Arc::new(Node { ip: known.ip, ..it.clone() })));
    }
    let mut after = state.clone();
    after.nodes.extend(changes.iter().cloned());
    changes.iter().try_for_each(|(name, node)| check_new_node(&after, name, node))?;
    let mut events: Vec<_> =
        changes.into_iter().map(|(name, node)| Event::NodeChanged { name, node }).collect();
    if (known.role, node.role) == (Role::Master, Role::Agent) {
        events.push(retire_master(state, name, next)?);
    }
    Ok(events)
}
