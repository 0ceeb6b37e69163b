//! Finds the hosts whose restic cannot take part in the backups.

use backup::version::{Requirement, Version};
use controllers::conditions::Findings;
use platform_state::conditions::Code;
use scheduler_core::State;
use statemachine::agent::Agent;

use super::settings;
use crate::service::checked_hosts::Requirements;
use crate::service::master::Master;

const MISSING: &str = "backups and restores need restic; install the package of that name";

/// Returns what the repository and its credentials require of restic, if backups are on.
pub(crate) fn requirements(master: &Master, state: &State) -> Option<Requirements> {
    let policy = state.platform.backups.policy.as_ref().filter(|it| !it.is_paused)?;
    let variables =
        settings::repositories(master, policy).map_or_default(|it| it.volumes.environment);
    Some(Requirements(Requirement::of(policy.storage.format, variables.keys())))
}

/// Compares the records of some hosts with the requirements.
pub(crate) fn check(
    master: &Master,
    Requirements(requirement): Requirements,
    agents: &[&Agent],
    findings: &mut Findings,
) {
    for agent in agents.iter().filter(|it| it.unreachable_since.is_none()) {
        let causes = master.feed.report(agent.id, |all| &all.host).map(|record| {
            Vec::from_iter(record.tools.get("restic").map_or_else(
                || Some(MISSING.to_owned()),
                |text| requirement?.check(Version::parse(text)?).err(),
            ))
        });
        findings.report(Code::RESTIC_UNSUITABLE, &agent.description.hostname, causes);
    }
}
