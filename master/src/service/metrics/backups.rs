//! Metrics of the age of backups.

use protocol_server::metrics::{Kind, Labelled, Metrics};

use crate::service::backups::overview::subjects;
use crate::service::builtin::Snapshot;
use crate::service::master::Master;

pub(super) fn add(metrics: &mut Metrics, master: &Master, snapshot: &Snapshot) {
    let scheduler = &snapshot.machines.scheduler;
    if scheduler.platform.backups.policy.is_none() {
        return;
    }
    for subject in
        subjects(master, (scheduler, snapshot.view()), |_| true).iter().filter(|it| !it.is_excluded)
    {
        let labels = &[("subject", subject.name.as_str())];
        let last = (subject.last_ms.unwrap_or(0) / 1000) as f64;
        for (after, value) in
            [("last_success_secs", last), ("overdue", f64::from(subject.is_overdue))]
        {
            metrics.labelled(Kind::Gauge, Labelled { before: "backups", labels, after }, value);
        }
    }
}
