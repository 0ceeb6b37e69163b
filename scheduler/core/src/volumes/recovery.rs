//! Plans the restore of all volumes in a cluster that has lost all of its hosts.

use platform_state::backups::{Command, Phase, Source, Transfer};
use statemachine::Time;

use super::restore::may_have_changed;
use super::transfers::plan_restore;
use super::units::{Part, Unit, units};
use crate::model::State;

const WITHHELD: &str = "a rehearsal does not overwrite a host path by itself; \
    if the original does not use this host's directory, run `mesolith service restore`";

/// Returns the commands that give up the former agents and restore their volumes from backups up to a time, or none if that
/// has happened. They must be committed together, because the volumes of frameworks are known only while their agents are.
pub fn plan_recovery(state: &State, cluster: &statemachine::State, until: Time) -> Vec<Command> {
    let units = units(state, cluster);
    let (planned, _) = plan_restore(state, cluster, &units, ("", Time(0)..=until));
    // The original may be using the same directory, for example on a network filesystem.
    let is_withheld = |transfer: &Transfer| {
        state.platform.backups.is_rehearsal()
            && units
                .iter()
                .flat_map(Unit::host_paths)
                .any(|(part, _)| transfer.includes(&part.labels))
    };
    let (withheld, mut transfers): (Vec<_>, Vec<_>) = planned.into_iter().partition(is_withheld);
    let is_started = |planned: &Transfer| {
        let backups = &state.platform.backups;
        let own = || backups.active().map(|it| it.1).filter(|it| !may_have_changed(state, it.at));
        planned.volumes.iter().all(|(volume, _)| own().any(|it| it.has(volume)))
    };
    if cluster.agents.values().all(|it| it.connection.is_connected())
        && transfers.iter().all(is_started)
    {
        return Vec::new();
    }
    let failures: Vec<_> = units.iter().filter_map(|it| unsaved(it, &transfers)).collect();
    transfers.extend(failures);
    let phase = Phase::Failed(WITHHELD.into());
    transfers.extend(withheld.into_iter().map(|it| Transfer { phase: phase.clone(), ..it }));
    vec![Command::AbandonAgents {}, Command::StartTransfers { transfers }]
}

/// Reports a framework's volumes that have no backup as a failed transfer. Unlike a service's, they leave no other trace.
fn unsaved(unit: &Unit, planned: &[Transfer]) -> Option<Transfer> {
    let foreign = unit.parts.iter().filter(|it| it.owner.is_empty()).flat_map(Part::volumes);
    let missing = foreign.filter(|volume| !planned.iter().any(|it| it.has(volume)));
    let volumes: Vec<_> = missing.map(|it| (it.clone(), it.id().into())).collect();
    let source = Source::Agent(unit.agent().filter(|_| !volumes.is_empty())?);
    Some(Transfer { at: Time(0), source, volumes, phase: Phase::Failed("it has no backup".into()) })
}
