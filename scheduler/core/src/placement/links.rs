//! Attributes the broken network links to hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::conditions::Code;

use crate::model::State;

/// Returns the hosts at fault. A link counts against the end that has more broken links, or else against both, so one
/// isolated host does not discredit all of its peers.
pub(super) fn cut_off_hosts(state: &State) -> BTreeSet<Arc<str>> {
    let open = &state.platform.conditions.open;
    if open.is_empty() {
        return BTreeSet::new();
    }
    let mut peers: BTreeMap<&Arc<str>, BTreeSet<&Arc<str>>> = BTreeMap::new();
    let problems =
        open.range(Code::LINK_FAILING.key("")..).map(|(_, condition)| &condition.problem);
    for problem in problems.take_while(|problem| *problem.code == *Code::LINK_FAILING.name) {
        for peer in &problem.peers {
            peers.entry(&problem.object).or_default().insert(peer);
            peers.entry(peer).or_default().insert(&problem.object);
        }
    }
    let at_fault =
        peers.iter().filter(|(_, own)| own.iter().any(|peer| peers[peer].len() <= own.len()));
    at_fault.map(|(host, _)| Arc::clone(host)).collect()
}
