//! The routes that start the drain of an agent, and say what it does to services and jobs.

use protocol::access::Action;
use routes::types::{self, Drain, DrainedWorkload, StartDrain};
use scheduler_admission::permissions::check_administrator;
use scheduler_admission::{Context, Error, Intent, Reader, Request};
use scheduler_core::drain::{Departure, Treatment, departures};
use scheduler_core::model::Workload;
use scheduler_core::model::operations::{self as model, DrainOptions, Effect, Submission, Work};
use scheduler_core::operations::{admit, draining_waits, waits};
use statemachine::AgentId;

use super::{Route, operations, retirements};
use crate::views::operations as views;
use crate::views::services::code_and_text;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(routes::DRAIN, show), Route::change(routes::START_DRAIN, start)]
}

fn find(context: Context<'_>, agent: &str) -> Result<AgentId, Error> {
    let cluster = context.view.cluster;
    let id = cluster.find_agent(agent).filter(|id| cluster.agents.contains_key(id));
    id.ok_or_else(|| Error::NotFound(format!("Agent '{agent}' does not exist")))
}

fn start(
    reader: &mut Reader<'_>,
    request: &Request,
    agent: &str,
    body: StartDrain,
) -> Result<Intent, Error> {
    let (context, rights) = (reader.context, reader.context.permissions);
    if body.mark_gone {
        rights.check(Action::MarkAgentsGone, None).map_err(Error::Forbidden)?;
    }
    // Mesos's `DurationInfo` has signed nanoseconds.
    let nanoseconds = |ms: u64| {
        let total = ms.checked_mul(1_000_000).filter(|ns| i64::try_from(*ns).is_ok());
        total.ok_or_else(|| Error::invalid("/maxGracePeriodMs", "must be at most 292 years"))
    };
    let options = DrainOptions {
        stops_services: body.stop_services || body.max_grace_period_ms.is_some(),
        leaves_no_volume: body.leave_no_volume,
        max_grace_ns: body.max_grace_period_ms.map(nanoseconds).transpose()?,
        mark_gone: body.mark_gone,
    };
    let StartDrain { discard, .. } = body;
    let discarded = retirements::discarded(&discard)?;
    let work = Work::Drain(model::Drain {
        discarded,
        ..model::Drain::new(find(context, agent)?, options)
    });
    if !discard.is_empty() && !options.mark_gone {
        check_administrator(rights).map_err(Error::Forbidden)?;
    }
    // The ACL of drains allows no move of volumes, and does not show the services and data that a rejection names.
    if (!options.stops_services || options.mark_gone)
        && let Err(denial) = check_administrator(rights)
    {
        let submission = Submission { work: work.clone(), digest: None };
        let is_move = |effect: &Effect| matches!(effect, Effect::VolumeMoved(_));
        let is_allowed = match admit(context.state, context.view, &submission) {
            Ok(admitted) => !admitted.plan.effects.iter().any(is_move),
            Err(_) => context.may_view_all(),
        };
        if !is_allowed {
            return Err(Error::Forbidden(format!(
                "{denial}, unless the drain may stop services (`mesolith agent drain --stop-services`)"
            )));
        }
    }
    Ok(operations::submit(request, work))
}

fn show(context: Context<'_>, agent: &str) -> Result<Drain, Error> {
    let (state, id) = (context.state, find(context, agent)?);
    let running = state.operations.drain_of(id).map(|(operation, _)| operation);
    let waits = running.map_or_else(
        || draining_waits(state, context.view, id),
        |operation| waits(state, context.view, operation),
    );
    let is_visible = |it: &Departure| match &it.workload {
        Workload::Service(id) => {
            state.services.get(id).is_some_and(|it| context.may_view_service(it))
        }
        Workload::Job(name) => state.jobs.get(name).is_some_and(|it| context.may_view_job(it)),
    };
    let visible = departures(state, context.view, id).into_iter().filter(is_visible);
    Ok(Drain {
        workloads: visible.map(workload).collect(),
        operation: running
            .filter(|own| views::may_view(context, own))
            .map(|own| own.number.to_string()),
        waits: views::waits(context, &waits),
    })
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
