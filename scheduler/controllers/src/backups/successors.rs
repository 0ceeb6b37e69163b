//! Tests whether each successor of a lease could restore its backup: that it reads the repository, and has the disk space.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::Backup;
use platform_state::failover::{Command, Lease, Trial};
use scheduler_core::volumes::failover::{latest_backup, protected, records_details};
use statemachine::AgentId;

use super::context::Context;
use super::orders::{AgentOrder, AgentStatus};

/// The pause between two reads of one agent, however many leases it is the successor of.
pub(super) const INTERVAL_MS: u64 = 60_000;
pub(super) const TIMEOUT_MS: u64 = 45_000;
const CAUSE_CHARS_MAX: usize = 500;
const NO_SPACE: &str = "it has too little free disk space";

/// The reads of the repository, by the successor.
#[derive(Debug, Default)]
pub(super) struct Trials(BTreeMap<AgentId, Probe>);

#[derive(Debug, Default)]
struct Probe {
    /// The uptime at which the next read starts, or at which the running one has started.
    start_ms: u64,
    /// The snapshot of the running read.
    snapshot: Option<Arc<str>>,
    result: Option<Trial>,
}

impl Trials {
    pub(super) fn advance(&mut self, context: &mut Context<'_, '_>, may_start: bool) {
        let (state, reports) = (context.round.state, context.reports);
        if state.platform.failover.leases.is_empty()
            || !records_details(context.round.view)
            || reports.access.is_err()
        {
            self.0.clear();
            return;
        }
        let mut newest = BTreeMap::<AgentId, &Backup>::new();
        // The units of one holder fail together, so their backups must fit together.
        let mut demands = BTreeMap::<(AgentId, AgentId), u64>::new();
        let mut tested = Vec::<(Arc<str>, &Lease, AgentId, u64)>::new();
        for own in protected(state, &reports.units) {
            let Some(backup) = latest_backup(state, own.unit) else { continue };
            let mut counted = None;
            for name in own.writers.keys() {
                let lease =
                    state.platform.failover.leases.get(name).filter(|it| it.phase.is_open());
                let Some((lease, agent)) = lease.and_then(|it| Some((&**it, it.successor?))) else {
                    continue;
                };
                let demand = demands.entry((lease.holder, agent)).or_default();
                if counted.replace(agent) != Some(agent) {
                    *demand += backup.details.allocated_bytes.unwrap_or(backup.bytes);
                }
                if newest.get(&agent).is_none_or(|known| known.at < backup.at) {
                    newest.insert(agent, backup);
                }
                tested.push((name.clone(), lease, agent, *demand));
            }
        }
        newest.retain(|agent, _| context.connected(*agent).is_some());
        self.0.retain(|agent, _| newest.contains_key(agent));
        for (agent, backup) in newest {
            self.0.entry(agent).or_default().advance(context, agent, may_start.then_some(backup));
        }
        for (name, lease, agent, bytes) in tested {
            let trial = if reports.free_bytes.get(&agent).is_some_and(|free| *free <= bytes) {
                Some(Trial { error: Some(NO_SPACE.into()) })
            } else {
                self.0.get(&agent).and_then(|probe| probe.result.clone())
            };
            if let Some(trial) = trial.filter(|new| lease.trial.as_ref() != Some(new)) {
                context.round.commit(Command::RecordTrial { name, epoch: lease.epoch, trial });
            }
        }
    }
}

impl Probe {
    /// Starts a read of `next` if one is due, and notes the result of the running one.
    fn advance(&mut self, context: &mut Context<'_, '_>, agent: AgentId, next: Option<&Backup>) {
        let uptime_ms = context.round.uptime_ms;
        if self.snapshot.is_none()
            && let Some(backup) = next.filter(|_| context.round.has_uptime(self.start_ms))
        {
            (self.start_ms, self.snapshot) = (uptime_ms, Some(backup.snapshot.clone()));
        }
        let Some(snapshot) = self.snapshot.clone() else { return };
        // An agent's report on an earlier order of this name would count.
        let name = format!("probe-{}-{}", context.round.view.cluster.cluster.term, self.start_ms);
        let status = context.assign(agent, name, 2 * TIMEOUT_MS, AgentOrder::Probe { snapshot });
        let cause = match status {
            Some(AgentStatus::Done(_)) => None,
            Some(AgentStatus::Failed(cause)) => Some(cause.chars().take(CAUSE_CHARS_MAX).collect()),
            _ if !context.round.has_uptime(self.start_ms + TIMEOUT_MS) => return,
            Some(AgentStatus::Running(_)) => Some("the repository does not respond".to_owned()),
            None => Some("its agent does not respond to the test, or needs an upgrade".to_owned()),
        };
        let error = cause.map(|cause| format!("cannot read the backup: {cause}").into());
        *self = Self {
            start_ms: uptime_ms + INTERVAL_MS,
            snapshot: None,
            result: Some(Trial { error }),
        };
        context.round.wake_in(0);
    }
}
