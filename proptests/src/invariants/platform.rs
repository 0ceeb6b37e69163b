//! The platform's state is consistent after every entry, and keeps what the masters have acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::Sealed;
use scheduler_core::State;
use scheduler_core::services::{host_owner, may_serve, pushed, secrets};

use super::{Violation, require};

/// The effect of a command that no later command reverses.
#[derive(Clone, Debug)]
pub enum Fact {
    /// The CA has at least this generation.
    Authority(u64),
    /// This join token is stored.
    JoinToken(Arc<str>),
    /// This join token is revoked.
    JoinTokenRevoked(Arc<str>),
    /// No node has this key.
    KeyRetired(Arc<str>),
    /// This token is stored.
    Token(Arc<str>),
    /// This token is revoked, with those that were created with it.
    TokenRevoked(Arc<str>),
    /// This namespace exists.
    Namespace(Arc<str>),
    /// This secret has this plaintext.
    Secret(Arc<str>, u64),
}

/// The acknowledged facts, each with an entry that is not older than its own. It survives a restore.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(Vec<(usize, Fact)>);

/// Returns the plaintext of a value that the simulated administrator has sealed.
pub fn plaintext(sealed: &Sealed) -> u64 {
    sealed.bytes.first_chunk().copied().map_or(0, u64::from_le_bytes)
}

impl Acknowledged {
    pub(super) fn add(&mut self, index: usize, fact: Fact) {
        self.0.push((index, fact));
    }

    /// Forgets the facts that a backup of entry `last` may lack.
    pub(super) fn rewind(&mut self, last: usize) {
        self.0.retain(|(index, _)| *index <= last);
    }

    pub(super) fn check(&self, state: &State) -> Result<(), Violation> {
        let lost = self.0.iter().find(|(_, it)| !it.holds(&state.platform));
        require(lost.is_none(), "an acknowledged change is not lost", || format!("{lost:?}"))
    }
}

impl Fact {
    fn holds(&self, state: &platform_state::State) -> bool {
        let join_token = |id: &Arc<str>| state.nodes.tokens().find(|it| it.0 == id).map(|it| it.1);
        match self {
            Self::Authority(generation) => {
                state.nodes.authority().is_some_and(|it| it.generation >= *generation)
            }
            Self::JoinToken(id) => join_token(id).is_some(),
            Self::JoinTokenRevoked(id) => join_token(id).is_some_and(|it| it.is_revoked),
            Self::KeyRetired(key) => state.nodes.nodes().all(|(_, it)| it.key != *key),
            Self::Token(id) => state.people.token(id).is_some(),
            Self::TokenRevoked(id) => state.people.tokens().all(|(own, it)| {
                it.revoked.is_some() || own != id && it.parent.as_ref() != Some(id)
            }),
            Self::Namespace(name) => state.namespaces.contains(name),
            Self::Secret(name, content) => {
                let secret = state.secrets.secrets.get(name);
                secret.and_then(|it| it.values.get(&it.current)).map(plaintext) == Some(*content)
            }
        }
    }
}

/// Checks the state after an entry that changed the platform or a definition.
pub(super) fn consistent(state: &State) -> Result<(), Violation> {
    let platform = &state.platform;
    let findings = [
        ("subnets and addresses are distinct", platform.network.check()),
        ("a token gives no more than its parent", platform.people.check()),
        ("members belong to existing namespaces", platform.namespaces.check()),
        ("nodes are distinct", nodes(&platform.nodes)),
        ("a definition in use has its secrets", secrets::check(state)),
        ("a retained version has its pushed images", images(state)),
        ("a route has one service, and a host one namespace", routes(state)),
    ];
    findings
        .into_iter()
        .try_for_each(|(invariant, it)| it.map_err(|text| Violation { invariant, text }))
}

fn images(state: &State) -> Result<(), String> {
    let lost = pushed::retained(state)
        .find(|(_, it)| it.id.is_some() && state.platform.images.resolve(*it).is_none());
    lost.map_or(Ok(()), |(workload, image)| {
        Err(format!("{workload} runs {image}, which was deleted"))
    })
}

fn nodes(state: &platform_state::nodes::State) -> Result<(), String> {
    let (mut keys, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for (name, node) in state.nodes() {
        if !keys.insert(&node.key) || !addresses.insert(node.ip) || state.is_removed(&node.key) {
            return Err(format!("{name} has a key or an address that is not its own"));
        }
    }
    Ok(())
}

/// Groups that are not namespaces may share a host name, and a route stops being served when its group or the name's
/// owner becomes a namespace.
fn routes(state: &State) -> Result<(), String> {
    let (platform, mut defined, mut groups) = (&state.platform, BTreeSet::new(), BTreeMap::new());
    for service in state.services.values().filter(|it| !it.is_removed) {
        let group = host_owner(&service.id);
        for route in &service.current.spec.template.routes {
            let host = route.host.as_str();
            let is_shared_with_namespace = may_serve(state, &service.id, host) && {
                let first: &str = groups.entry(host).or_insert(group);
                first != group && [first, group].iter().any(|it| platform.namespaces.contains(it))
            };
            if is_shared_with_namespace
                || !platform.ingress.hosts.contains_key(host)
                || !defined.insert((host, route.path.as_deref()))
            {
                return Err(format!("{} serves {route:?}", service.id));
            }
        }
    }
    Ok(())
}
