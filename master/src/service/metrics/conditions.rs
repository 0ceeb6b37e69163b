//! Metrics of the current conditions.

use controllers::conditions::Survey;
use protocol_server::metrics::{Kind, Labelled, Metrics};

use crate::service::builtin::Snapshot;
use crate::service::conditions::collect;
use crate::service::master::Master;

pub(super) fn add(metrics: &mut Metrics, master: &Master, snapshot: &Snapshot) {
    let (state, view) = (&snapshot.machines.scheduler, snapshot.view());
    let survey = Survey::new(state, view, Some(&collect(master, state, view)));
    for (_, problem) in survey.current() {
        let labels = &[("code", &*problem.code), ("object", &*problem.object)];
        metrics.labelled(
            Kind::Gauge,
            Labelled { before: "conditions", labels, after: "active" },
            1.0,
        );
    }
}
