//! The platform's state is consistent after every entry, and keeps what the masters have acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::Sealed;
use platform_state::images::REGISTRY;
use scheduler_core::State;
use scheduler_core::model::Spec;

use super::{Violation, require};
use crate::rng::Rng;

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
    /// This principal may run a framework in the role of its own name.
    Framework(Arc<str>),
    /// This secret has this plaintext.
    Secret(Arc<str>, u64),
}

/// The acknowledged facts, each with an entry that is not older than its own. It survives a restore.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(Vec<(usize, Fact)>);

/// Imitates encryption: the bytes are the plaintext, and a unique tag.
pub(crate) fn seal(key: Option<u64>, plaintext: u64, rng: &mut Rng) -> Sealed {
    let words = [plaintext, rng.next_u64(), rng.next_u64()];
    Sealed { key: key.unwrap_or_default(), bytes: words.map(u64::to_le_bytes).concat().into() }
}

/// Returns the plaintext of a value that the simulation has sealed.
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
            Self::Framework(name) => {
                state.namespaces.frameworks().get(name).is_some_and(|grant| grant.role == *name)
            }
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
        ("no framework has a namespace's role", frameworks(&platform.namespaces)),
        ("nodes are distinct", nodes(&platform.nodes)),
        ("a definition in use has its secrets", secrets(state)),
        ("a retained version has its pushed images", images(state)),
        ("a route has one service, and a host one namespace", routes(state)),
    ];
    findings
        .into_iter()
        .try_for_each(|(invariant, it)| it.map_err(|text| Violation { invariant, text }))
}

/// Checks the state after an event that has deleted a project.
pub(super) fn deleted(state: &State, event: &scheduler_core::Event) -> Result<(), Violation> {
    use platform_state::projects::Event::ProjectDeleted;
    let scheduler_core::Event::Platform(platform_state::Event::Projects(ProjectDeleted {
        project,
    })) = event
    else {
        return Ok(());
    };
    let mut ids = state.services.keys().chain(state.archive.keys());
    let kept =
        ids.find(|id| id.as_str().rsplit_once('/').is_some_and(|(group, _)| group == &**project));
    let is_gone = kept.is_none() && !state.platform.projects.projects.contains_key(project);
    require(is_gone, "a deleted project has no service, definition or record", || {
        format!("{project}: {kept:?}")
    })
}

/// Iterates over the definitions of jobs, and those that the rollback of a running deployment restores.
fn pending(state: &State) -> impl Iterator<Item = &Spec> {
    let actions = state.deployments.values().flat_map(|deployment| deployment.actions());
    let previous = actions.filter_map(|action| Some(&*action.previous.as_ref()?.spec));
    let jobs = state.jobs.values().filter(|job| !job.is_removed).flat_map(|job| job.specs());
    previous.chain(jobs.map(|spec| &*spec.task))
}

fn secrets(state: &State) -> Result<(), String> {
    let services = state.services.values().filter(|service| !service.is_removed);
    let versions = services.flat_map(|service| {
        let previous = service.rollout.and_then(|rollout| rollout.previous);
        let named = [Some(service.current.at), service.target, service.stable, previous];
        let running = service.instances.values().map(|instance| instance.version);
        running.chain(named.into_iter().flatten()).filter_map(|at| service.versions.get(&at))
    });
    let specs = versions.map(|version| &*version.spec).chain(pending(state));
    for (name, version) in specs.flat_map(|spec| spec.secrets.iter()) {
        let stored = state.platform.secrets.secrets.get(name);
        if !stored.is_some_and(|secret| secret.values.contains_key(version)) {
            return Err(format!("version {version} of {name} is not stored"));
        }
    }
    Ok(())
}

/// The administrator names each pushed image by its id, and frees space only among the old releases of `kept/api`.
fn images(state: &State) -> Result<(), String> {
    let stored = state.platform.images.all().map(|(name, id, _)| format!("{REGISTRY}/{name}@{id}"));
    let stored: BTreeSet<String> = stored.collect();
    let versions = state.services.values().flat_map(|service| {
        service.versions.values().filter(move |version| {
            let mut images = version.spec.template.containers.iter().flat_map(|it| &it.image);
            [Some(service.current.at), service.stable].contains(&Some(version.at))
                || !images.any(|image| image.name.contains("/kept/api@"))
        })
    });
    let versions = versions.chain(state.archive.values().map(|archived| &archived.version));
    let specs = versions.map(|version| &*version.spec).chain(pending(state));
    let images =
        specs.flat_map(|spec| &spec.template.containers).flat_map(|container| &container.image);
    let mut pushed = images.filter(|image| image.name.starts_with(REGISTRY));
    let lost = pushed.find(|image| !stored.contains(&image.name));
    lost.map_or(Ok(()), |image| Err(format!("{} was deleted", image.name)))
}

fn frameworks(state: &platform_state::namespaces::State) -> Result<(), String> {
    for (principal, grant) in state.frameworks() {
        if state.names().any(|name| grant.role.split('/').next() == Some(&**name)) {
            return Err(format!("{principal} has the role {}", grant.role));
        }
    }
    Ok(())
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
    let (platform, mut defined) = (&state.platform, BTreeSet::new());
    for service in state.services.values().filter(|it| !it.is_removed) {
        let group = service.id.as_str()[1..].split_once('/').map_or("", |(group, _)| group);
        for route in &service.current.spec.template.routes {
            let host = route.host.as_str();
            let mut owners = platform.ingress.hosts.iter().filter(|(name, _)| overlap(name, host));
            let is_excluded = owners.any(|(_, owner)| {
                let groups = [group, &*owner.namespace];
                let is_namespace = groups.iter().any(|name| platform.namespaces.contains(name));
                groups[0] != groups[1] && (owner.is_reserved || is_namespace)
            });
            // The product's answer is what the ingress serves: it is the subject of this check.
            let is_served = scheduler_core::services::may_serve(state, &service.id, host);
            if is_served == is_excluded
                || !platform.ingress.hosts.contains_key(host)
                || !defined.insert((host, route.path.as_deref()))
            {
                return Err(format!("{} has {route:?}; served: {is_served}", service.id));
            }
        }
    }
    Ok(())
}

/// Returns whether two host names are equal, or one is a wildcard that covers the other.
fn overlap(first: &str, second: &str) -> bool {
    match (first.split_once('.'), second.split_once('.')) {
        (Some(("*", domain)), Some((_, other))) | (Some((_, other)), Some(("*", domain))) => {
            domain == other
        }
        _ => first == second,
    }
}
