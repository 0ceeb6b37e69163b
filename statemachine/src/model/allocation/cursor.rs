//! A cursor that reads per-agent maps in id order, which is cheaper than one lookup per agent.

use imbl::OrdMap;
use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

use super::rotation::ResourceClass;
use crate::types::id::AgentId;

/// The number of entries to step over before falling back to a lookup.
const STEPS_MAX: usize = 8;

/// A key whose first component is an agent id.
pub(crate) trait AgentKey: Ord {
    /// Returns the agent's smallest key.
    fn first(agent: AgentId) -> Self;
    fn agent(&self) -> AgentId;
}

impl AgentKey for AgentId {
    fn first(agent: AgentId) -> Self {
        agent
    }

    fn agent(&self) -> AgentId {
        *self
    }
}

impl AgentKey for (AgentId, ResourceClass) {
    fn first(agent: AgentId) -> Self {
        (agent, ResourceClass::Free)
    }

    fn agent(&self) -> AgentId {
        self.0
    }
}

/// A forward cursor over a map.
pub(crate) struct AgentCursor<'a, K, V> {
    map: &'a OrdMap<K, V>,
    rest: RangedIter<'a, K, V, DefaultSharedPtr>,
    /// The next entry.
    head: Option<(&'a K, &'a V)>,
}

impl<'a, K: AgentKey, V> AgentCursor<'a, K, V> {
    pub(crate) fn new(map: &'a OrdMap<K, V>) -> Self {
        let mut rest = map.range(K::first(AgentId(0))..);
        let head = rest.next();
        Self { map, rest, head }
    }

    /// Returns the agent's next entry. Agents must be requested in ascending order.
    pub(crate) fn next(&mut self, agent: AgentId) -> Option<(&'a K, &'a V)> {
        let is_before = |head: &Option<(&'a K, &'a V)>| head.is_some_and(|it| it.0.agent() < agent);
        for _ in 0..STEPS_MAX {
            if !is_before(&self.head) {
                break;
            }
            self.head = self.rest.next();
        }
        if is_before(&self.head) {
            self.rest = self.map.range(K::first(agent)..);
            self.head = self.rest.next();
        }
        let found = self.head.filter(|it| it.0.agent() == agent)?;
        self.head = self.rest.next();
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(present: &[u32], requested: &[u32]) {
        let map: OrdMap<AgentId, u32> = present.iter().map(|id| (AgentId(*id), *id)).collect();
        let mut cursor = AgentCursor::new(&map);
        for id in requested {
            let found = cursor.next(AgentId(*id)).map(|it| *it.1);
            assert_eq!(found, present.contains(id).then_some(*id), "{id} of {present:?}");
        }
    }

    #[test]
    fn entries_are_found_by_stepping_and_by_lookup() {
        check(&[], &[0, 1]);
        check(&[1, 2, 3], &[0, 1, 2, 3, 4]);
        let even: Vec<u32> = (0..1000).map(|number| number * 2).collect();
        check(&even, &[3, 4, 5, 100, 102, 103, 1998, 1999, 5000]);
    }

    #[test]
    fn all_entries_of_an_agent_are_found_in_order() {
        let class =
            [ResourceClass::Free, ResourceClass::Revocable, ResourceClass::Reserved("a".into())];
        let keys = [0, 2].into_iter().flat_map(|id| class.clone().map(|it| (AgentId(id), it)));
        let map: OrdMap<(AgentId, ResourceClass), ()> = keys.map(|key| (key, ())).collect();
        let mut cursor = AgentCursor::new(&map);
        assert!(cursor.next(AgentId(1)).is_none());
        for class in &class {
            assert_eq!(cursor.next(AgentId(2)).map(|it| &it.0.1), Some(class));
        }
        assert!(cursor.next(AgentId(2)).is_none());
    }
}
