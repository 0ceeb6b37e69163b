//! Round-robin order for resources that no framework accepts (`docs/internals/decisions/allocation.md#offer-rotation`).
//! A framework that declined an agent is ranked behind frameworks that have not been offered it since. The order resets
//! when resources are accepted or more become free.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::bloom::FrameworkBloom;
use super::cursor::AgentCursor;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::{Quantities, Resource, Resources};

/// The number of clients that a rotation records individually. After that many have declined, the rotation continues in
/// id order and records only the last client.
pub const ASKED_MAX: usize = 16;

/// A framework in one of its roles.
pub(crate) type ClientKey = (FrameworkId, Role);

/// The offer rotations of all agents: the clients offered each agent since resources were last accepted on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns(OrdMap<(AgentId, ResourceClass), Turn>);

/// The kind of resources that a rotation covers. With a single rotation, a client that alone is eligible for one kind
/// would always be last, and would never be offered the other kinds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum ResourceClass {
    /// Unreserved resources, with whatever else was available to the client.
    #[serde(rename = "f")]
    Free,
    /// Revocable resources, which are offered separately.
    #[serde(rename = "v")]
    Revocable,
    /// Resources reserved for this role, which it and its descendants can be offered.
    #[serde(rename = "r")]
    Reserved(Role),
}

/// One offer rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub(crate) struct Turn {
    /// The agent's unused resources when the rotation began.
    #[serde(rename = "u")]
    unused: Quantities,
    #[serde(rename = "a")]
    rotation: Offered,
    /// The frameworks that are recorded individually.
    #[serde(skip)]
    bloom: FrameworkBloom,
}

/// A rotation as stored in snapshots.
#[derive(Deserialize)]
struct Stored {
    #[serde(rename = "u")]
    unused: Quantities,
    #[serde(rename = "a")]
    rotation: Offered,
}

impl From<Stored> for Turn {
    fn from(Stored { unused, rotation }: Stored) -> Self {
        Self { unused, bloom: rotation.bloom(), rotation }
    }
}

/// The clients that have been offered the resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Offered {
    /// These clients, least recent first.
    #[serde(rename = "t")]
    Listed(Vec<ClientKey>),
    /// More than [`ASKED_MAX`] clients, of which this was the last.
    #[serde(rename = "m")]
    Many(ClientKey),
}

impl Turns {
    /// Returns whether there are no rotations.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns one rotation of an agent.
    pub(crate) fn of(&self, agent: AgentId, class: ResourceClass) -> Option<&Turn> {
        self.0.get(&(agent, class))
    }

    /// Returns a cursor over the rotations of all agents.
    pub(crate) fn cursor(&self) -> AgentCursor<'_, (AgentId, ResourceClass), Turn> {
        AgentCursor::new(&self.0)
    }

    /// Records an offer to a client.
    pub(crate) fn offer(
        &mut self,
        agent: AgentId,
        client: &ClientKey,
        resources: &Resources,
        unused: &Quantities,
    ) {
        for class in resource_classes(resources) {
            let turn = self.0.entry((agent, class)).or_insert_with(|| Turn::new(unused));
            if !turn.unused.covers(unused) {
                *turn = Turn::new(unused);
            }
            turn.push(client);
        }
    }

    /// Resets the rotations of resources that were accepted.
    pub(crate) fn take(&mut self, agent: AgentId, resources: &Resources) {
        for class in resource_classes(resources) {
            self.0.remove(&(agent, class));
        }
    }

    /// Resets all rotations, after quotas or weights have changed.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Resets the rotations of an agent that changed or was removed.
    pub(crate) fn remove_agent(&mut self, agent: AgentId) {
        let of_agent =
            self.0.range((agent, ResourceClass::Free)..).take_while(|(key, _)| key.0 == agent);
        let keys: Vec<_> = of_agent.map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.0.remove(&key);
        }
    }
}

impl Turn {
    fn new(unused: &Quantities) -> Self {
        let (rotation, bloom) = (Offered::Listed(Vec::new()), FrameworkBloom::default());
        Self { unused: unused.clone(), rotation, bloom }
    }

    /// Returns the rotation, unless more resources are unused than when it began.
    pub(crate) fn if_current(&self, unused: &Quantities) -> Option<&Self> {
        self.unused.covers(unused).then_some(self)
    }

    /// Returns the last client, if more were offered the resources than are recorded individually.
    pub(crate) fn last_of_many(&self) -> Option<&ClientKey> {
        match &self.rotation {
            Offered::Listed(_) => None,
            Offered::Many(last) => Some(last),
        }
    }

    /// Returns a client's position in the rotation, if it is recorded.
    pub(crate) fn position(&self, (framework, role): (FrameworkId, &Role)) -> Option<usize> {
        if !self.bloom.may_have(framework) {
            return None;
        }
        match &self.rotation {
            Offered::Listed(clients) => {
                clients.iter().position(|it| it.0 == framework && it.1 == *role)
            }
            Offered::Many(_) => None,
        }
    }

    fn push(&mut self, client: &ClientKey) {
        self.rotation.push(client);
        self.bloom = self.rotation.bloom();
    }
}

impl Offered {
    fn push(&mut self, client: &ClientKey) {
        let Self::Listed(clients) = self else {
            *self = Self::Many(client.clone());
            return;
        };
        clients.retain(|it| it != client);
        if clients.len() < ASKED_MAX {
            clients.push(client.clone());
        } else {
            *self = Self::Many(client.clone());
        }
    }

    fn bloom(&self) -> FrameworkBloom {
        match self {
            Self::Listed(clients) => clients.iter().map(|client| client.0).collect(),
            Self::Many(_) => FrameworkBloom::default(),
        }
    }
}

/// Returns the rotations that an offer belongs to: that of the unreserved resources, if it has any, and that of its
/// shallowest reservation role.
pub(crate) fn resource_classes(resources: &Resources) -> impl Iterator<Item = ResourceClass> {
    let mut unreserved = resources.iter().filter(|it| it.reservations.is_empty());
    let first = unreserved.next();
    let open =
        first.map(|it| if it.revocable { ResourceClass::Revocable } else { ResourceClass::Free });
    let reserved = outermost(resources).cloned().map(ResourceClass::Reserved);
    open.into_iter().chain(reserved)
}

/// Returns the shallowest role that the resources are reserved for.
pub(crate) fn outermost(resources: &Resources) -> Option<&Role> {
    resources.iter().filter_map(Resource::role).min_by_key(|role| role.depth())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{resources, revocable};

    const AGENT: AgentId = AgentId(0);

    fn client(number: u32) -> ClientKey {
        (FrameworkId(number), "a".into())
    }

    /// Returns the rotations after offering `cpus:8` to these frameworks.
    fn offered(to: impl IntoIterator<Item = u32>) -> Turns {
        let mut turns = Turns::default();
        let all = resources("cpus:8");
        for number in to {
            turns.offer(AGENT, &client(number), &all, &Quantities::of(&all));
        }
        turns
    }

    fn check(turns: &Turns, class: Option<&str>, unused: &str, expected: Option<&[u32]>) {
        let class = class.map_or(ResourceClass::Free, |role| ResourceClass::Reserved(role.into()));
        let unused = Quantities::of(&resources(unused));
        let found = turns.of(AGENT, class.clone()).and_then(|turn| turn.if_current(&unused));
        let found = found.map(|turn| match &turn.rotation {
            Offered::Listed(clients) => clients.iter().map(|it| it.0.0).collect::<Vec<_>>(),
            Offered::Many(last) => vec![last.0.0],
        });
        assert_eq!(found.as_deref(), expected, "{class:?}");
    }

    #[test]
    fn a_repeated_offer_moves_the_client_to_the_end() {
        check(&offered([1, 2, 3, 1]), None, "cpus:8", Some(&[2, 3, 1]));
        check(&offered([]), None, "cpus:8", None);
    }

    #[test]
    fn freed_resources_reset_the_rotation() {
        let mut turns = offered([1, 2]);
        check(&turns, None, "cpus:7", Some(&[1, 2]));
        check(&turns, None, "cpus:8.001", None);
        check(&turns, None, "cpus:8;gpus:1", None);
        let more = resources("cpus:9");
        turns.offer(AGENT, &client(3), &more, &Quantities::of(&more));
        check(&turns, None, "cpus:9", Some(&[3]));
    }

    #[test]
    fn reserved_and_revocable_resources_have_their_own_rotations() {
        let mut turns = offered([1]);
        let unused = Quantities::of(&resources("cpus:8"));
        turns.offer(AGENT, &client(2), &resources("cpus(a):4"), &unused);
        turns.offer(AGENT, &client(3), &resources("cpus:2;cpus(a):4;cpus(a/b):1"), &unused);
        check(&turns, None, "cpus:8", Some(&[1, 3]));
        check(&turns, Some("a"), "cpus:8", Some(&[2, 3]));
        check(&turns, Some("a/b"), "cpus:8", None);
        turns.offer(AGENT, &client(4), &revocable(&resources("cpus:1")), &unused);
        check(&turns, None, "cpus:8", Some(&[1, 3]));
        let found = turns.of(AGENT, ResourceClass::Revocable).map(|turn| &turn.rotation);
        assert_eq!(found, Some(&Offered::Listed(vec![client(4)])));
        turns.take(AGENT, &resources("cpus(a):1"));
        check(&turns, None, "cpus:8", Some(&[1, 3]));
        check(&turns, Some("a"), "cpus:8", None);
        turns.remove_agent(AGENT);
        assert!(turns.is_empty());
    }

    #[test]
    fn a_rotation_has_bounded_size() {
        let many = ASKED_MAX as u32;
        let all: Vec<u32> = (0..many).collect();
        check(&offered(0..many), None, "cpus:8", Some(&all));
        check(&offered(0..=many), None, "cpus:8", Some(&[many]));
        check(&offered((0..=many).chain([5])), None, "cpus:8", Some(&[5]));
    }
}
