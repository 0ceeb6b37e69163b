//! Finds the member sets whose majority depends on one host, although another host could take a member.

use platform_state::conditions::Code;
use scheduler_core::volumes::majorities::avoidable;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::findings::Findings;

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    let name = |id: AgentId| view.cluster.agents.get(&id).map(|it| &it.description.hostname);
    for (found, spare) in avoidable(state, view) {
        let (Some(host), Some(spare)) = (name(found.agent), name(spare)) else { continue };
        let cause = format!(
            "{} of the {} members of its set are on {host}, and {spare} has none; to move one, run \
             `mesolith node drain {host}`, and `mesolith node drain {host} --cancel` as soon as one has moved",
            found.members.len(),
            found.size
        );
        findings.add(Code::MEMBERS_COLOCATED.of(found.set.as_str(), &cause));
    }
}
