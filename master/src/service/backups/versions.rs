//! Finds the hosts whose restic cannot take part in the backups.

use backup::version::{Requirement, Version};
use controllers::conditions::Findings;
use platform_state::conditions::Code;
use scheduler_core::{State, View};

use super::settings;
use crate::service::master::Master;

const MISSING: &str = "backups and restores need restic; install the package of that name";

/// Compares each host's record with what the repository and its credentials require, while backups are on.
pub(crate) fn check(master: &Master, state: &State, view: View<'_>, findings: &mut Findings) {
    let Some(policy) = state.platform.backups.policy.as_ref().filter(|it| !it.is_paused) else {
        return;
    };
    let variables =
        settings::repositories(master, policy).map_or_default(|it| it.volumes.environment);
    let requirement = Requirement::of(policy.storage.format, variables.keys());
    for agent in view.cluster.agents.values().filter(|it| it.unreachable_since.is_none()) {
        let causes = master.feed.report(agent.id, |all| &all.host).map(|record| {
            Vec::from_iter(record.tools.get("restic").map_or_else(
                || Some(MISSING.to_owned()),
                |text| requirement?.check(Version::parse(text)?).err(),
            ))
        });
        findings.report(Code::RESTIC_UNSUITABLE, &agent.description.hostname, causes);
    }
}
