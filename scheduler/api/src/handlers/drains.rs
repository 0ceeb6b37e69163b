//! The route that says what a drain does to services and jobs.

use routes::types::{self, Drain, DrainedWorkload};
use scheduler_admission::{Context, Error};
use scheduler_core::drain::{Departure, Treatment, departures};
use scheduler_core::model::Workload;

use super::Route;
use crate::views::services::code_and_text;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(routes::DRAIN, show)]
}

fn show(context: Context<'_>, agent: &str) -> Result<Drain, Error> {
    let (state, cluster) = (context.state, context.view.cluster);
    let id = cluster.parse_agent(agent).filter(|it| cluster.agents.contains_key(it));
    let id = id.ok_or_else(|| Error::NotFound(format!("Agent '{agent}' does not exist")))?;
    let is_visible = |it: &Departure| match &it.workload {
        Workload::Service(id) => {
            state.services.get(id).is_some_and(|it| context.may_view_service(it))
        }
        Workload::Job(name) => state.jobs.get(name).is_some_and(|it| context.may_view_job(it)),
    };
    let visible = departures(state, context.view, id).into_iter().filter(is_visible);
    Ok(Drain { workloads: visible.map(workload).collect() })
}

fn workload(departure: Departure) -> DrainedWorkload {
    let Departure { workload, count, treatment, serving_elsewhere, reason } = departure;
    let name = match workload {
        Workload::Service(id) => id.to_string(),
        Workload::Job(name) => name.to_string(),
    };
    let treatment = match treatment {
        Treatment::Stop => types::Treatment::Stop,
        Treatment::Restart => types::Treatment::Restart,
        Treatment::Replace => types::Treatment::Replace,
        Treatment::Finish => types::Treatment::Finish,
        Treatment::StopLast => types::Treatment::StopLast,
    };
    let (reason_code, reason) = code_and_text(reason);
    DrainedWorkload { name, count, treatment, serving_elsewhere, reason, reason_code }
}
