//! Finds the copies of volumes that restored masters have set aside, although they may be the newer ones.

use backup::kept::Reported;
use controllers::conditions::Findings;
use platform_state::conditions::Code;
use scheduler_core::State;
use scheduler_core::volumes::kept::{Cause, Kept};
use scheduler_core::volumes::restore::may_lack_events;
use statemachine::agent::Agent;
use statemachine::{AgentId, Time};

use crate::service::master::Master;

/// Converts an agent's report of a copy.
pub(crate) fn kept(agent: AgentId, id: &str, copy: &Reported) -> Kept {
    Kept {
        agent,
        id: id.into(),
        volume: copy.volume.as_str().into(),
        role: copy.role.as_deref().map(Into::into),
        arrival: copy.arrival.as_deref().map(Into::into),
        is_intact: copy.is_intact,
        cause: match &copy.overwritten {
            Some(path) => Cause::Overwrite(path.as_str().into()),
            None if copy.is_destroyed => Cause::Destruction,
            None => Cause::Transfer,
        },
        at: Time(copy.kept_ms),
    }
}

/// Lists the copies that the connected agents report.
pub(crate) fn all_kept(master: &Master) -> Vec<Kept> {
    let mut all = Vec::new();
    for (agent, report) in master.feed.reports(|reports| &reports.kept) {
        all.extend(report.iter().map(|(id, copy)| kept(agent, id, copy)));
    }
    all
}

/// Adds a problem for each conflict on some agents that no failover or restore has announced.
pub(crate) fn check(master: &Master, state: &State, agents: &[&Agent], findings: &mut Findings) {
    if !may_lack_events(state) {
        return;
    }
    for agent in agents {
        let causes = master.feed.report(agent.id, |all| &all.kept).map(|report| {
            let conflicts = report.iter().filter(|(_, it)| it.expires_ms.is_none());
            let conflicts = conflicts.map(|(id, it)| kept(agent.id, id, it));
            conflicts.filter(|it| it.is_unexplained(state)).map(|it| describe(state, &it)).collect()
        });
        findings.report(Code::VOLUME_CONFLICT, &agent.description.hostname, causes);
    }
}

fn describe(state: &State, copy: &Kept) -> String {
    let (id, (_, volume)) = (&copy.id, copy.describe(state, &[]));
    format!(
        "since the masters' restore, its copy {id} of {volume} is not in use, but may have newer data; keep that data with \
         `mesolith backup restore-copy`, or drop it with `mesolith backup delete-copy`"
    )
}
