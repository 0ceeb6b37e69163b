//! Summarizes the parts of a definition that hold no secrets.

use scheduler_core::model::{JobSpec, Needs, Recurrence, Trigger};

/// Formats the resources of one instance as `cpus:1;mem:128`.
pub(crate) fn resources(needs: &Needs) -> String {
    let amounts = needs.total().named().filter(|(_, amount)| amount.0 != 0);
    amounts.map(|(name, amount)| format!("{name}:{amount}")).collect::<Vec<_>>().join(";")
}

/// Describes what starts a job.
pub(crate) fn trigger(spec: &JobSpec) -> String {
    match &spec.trigger {
        Trigger::Manual => "manual".into(),
        Trigger::After(parents) => format!("after {}", parents.join(", ")),
        Trigger::Schedule(schedule) => match &schedule.rule {
            Recurrence::Cron(rule) => format!("{rule} {}", schedule.zone),
            Recurrence::Interval { period, .. } => format!("every {period}"),
        },
    }
}
