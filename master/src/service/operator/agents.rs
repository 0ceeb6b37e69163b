//! `MARK_AGENT_GONE`, `DRAIN_AGENT`, `DEACTIVATE_AGENT` and `REACTIVATE_AGENT`.

use protocol::access::Action;
use protocol::google::Duration;
use protocol::v1::master::call::Type;
use protocol::v1::master::{Call, call};
use scheduler_api::Transaction as _;
use scheduler_core::model::operations::{DrainStage, Id};
use scheduler_core::operations::check_mesos_removal;
use scheduler_core::services;
use statemachine::agent::{Deactivate, DrainAgent, MarkGone, Reactivate};
use statemachine::{AgentId, Command, Rejection};

use super::{Change, OperatorError};
use crate::service::builtin::Snapshot;
use crate::service::image_retention::keep_images;
use crate::service::master::Master;

/// Authorizes and executes a call on one agent.
pub(crate) async fn execute(
    master: &Master,
    change: &Change,
    call: Call,
) -> Result<(), OperatorError> {
    let is_gone = call.r#type() == Type::MarkAgentGone;
    match call.r#type() {
        Type::DrainAgent => change.check(Action::DrainAgents, None)?,
        Type::DeactivateAgent => change.check(Action::DeactivateAgents, None)?,
        Type::ReactivateAgent => change.check(Action::ReactivateAgents, None)?,
        _ => {}
    }
    let removes = is_gone || call.drain_agent.as_ref().is_some_and(call::DrainAgent::mark_gone);
    if removes {
        change.check(Action::MarkAgentsGone, None)?;
    }
    let unknown = |name: &str| {
        if is_gone {
            OperatorError::NotFound(format!("No agent found with ID '{name}'"))
        } else {
            OperatorError::Invalid("Unknown agent".to_owned())
        }
    };
    let name = agent_id(&call).to_owned();
    let agent = master.committed.state().find_agent(&name).ok_or_else(|| unknown(&name))?;
    let command = command(agent, &call).map_err(OperatorError::Invalid)?;
    if removes {
        preserve(master, change, agent, is_gone).await?;
    }
    if call.r#type() == Type::ReactivateAgent && cancel_moves(master, change, agent).await? {
        return Ok(());
    }
    match change.submit(master, command).await? {
        Ok(_) => Ok(()),
        Err(Rejection::AgentUnknown(_)) => Err(unknown(&name)),
        Err(rejection) => Err(rejection.into()),
    }
}

/// Cancels a drain that is still moving volumes, whose agent is active. Returns whether nothing is left to reactivate.
async fn cancel_moves(
    master: &Master,
    change: &Change,
    agent: AgentId,
) -> Result<bool, OperatorError> {
    let cancel = master.inbox.transact(change.term, 0, change.caller.clone(), move |transaction| {
        let operations = &transaction.states().0.operations;
        let moving =
            operations.drain_of(agent).filter(|(_, drain)| drain.stage != DrainStage::Draining);
        let Some(id) = moving.map(|(operation, _)| Id::Number(operation.number)) else {
            return false;
        };
        transaction.decide(&services::Command::CancelOperation(id)).is_ok()
            && transaction.states().1.cluster.agents.get(&agent).is_some_and(|it| !it.deactivated)
    });
    cancel.await.map_err(|_| OperatorError::LeadershipLost)
}

/// Waits until other agents have an agent's pushed images, and rejects the loss of other data. A host that has failed can
/// always be marked gone.
async fn preserve(
    master: &Master,
    change: &Change,
    id: AgentId,
    is_gone: bool,
) -> Result<(), OperatorError> {
    let Some(agent) = master.committed.state().agents.get(&id).cloned() else { return Ok(()) };
    let has_failed = !agent.connection.is_connected() || master.feed.silent.borrow().contains(&id);
    // Clients repeat a drain to find out whether it has ended.
    let is_repeated = agent.drain.as_ref().is_some_and(|drain| drain.mark_gone);
    if (is_gone && has_failed) || (!is_gone && is_repeated) {
        return Ok(());
    }
    let check = || {
        let snapshot = Snapshot::latest(master);
        let context = snapshot.context(master, &change.permissions);
        check_mesos_removal(context.state, context.view, id, !is_gone).map_err(|cause| {
            OperatorError::Invalid(if context.may_view_all() {
                cause.to_string()
            } else {
                "the host has the only copy of data of services or jobs; an administrator can list it".to_owned()
            })
        })
    };
    check()?;
    keep_images(master, &agent).await?;
    check()
}

/// Returns the agent id in a call, or an empty string.
pub(crate) fn agent_id(call: &Call) -> &str {
    let id = match call.r#type() {
        Type::DrainAgent => call.drain_agent.as_ref().map(|it| &it.agent_id),
        Type::DeactivateAgent => call.deactivate_agent.as_ref().map(|it| &it.agent_id),
        Type::ReactivateAgent => call.reactivate_agent.as_ref().map(|it| &it.agent_id),
        _ => call.mark_agent_gone.as_ref().map(|it| &it.agent_id),
    };
    id.map_or("", |id| &id.value)
}

pub(crate) fn command(agent: AgentId, call: &Call) -> Result<Command, String> {
    Ok(match call.r#type() {
        Type::DrainAgent => {
            let drain = call.drain_agent.as_ref();
            let max_grace = drain.and_then(|drain| drain.max_grace_period.as_ref());
            let max_grace_ns = max_grace.map(nanoseconds).transpose()?;
            let mark_gone = drain.is_some_and(call::DrainAgent::mark_gone);
            DrainAgent { agent, max_grace_ns, mark_gone }.into()
        }
        Type::DeactivateAgent => Deactivate { agent }.into(),
        Type::ReactivateAgent => Reactivate { agent }.into(),
        _ => MarkGone { agent }.into(),
    })
}

/// Converts a grace period, which must fit a `DurationInfo`.
fn nanoseconds(period: &Duration) -> Result<u64, String> {
    let seconds = period.seconds.checked_mul(1_000_000_000);
    let total = seconds.and_then(|seconds| seconds.checked_add(i64::from(period.nanos)));
    total.and_then(|total| u64::try_from(total).ok()).ok_or_else(|| {
        format!(
            "'max_grace_period' must be between 0 and 292 years, not {} s and {} ns",
            period.seconds, period.nanos
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(seconds: i64, nanos: i32, expected: Option<u64>) {
        assert_eq!(nanoseconds(&Duration { seconds, nanos }).ok(), expected, "{seconds} {nanos}");
    }

    #[test]
    fn grace_periods_must_be_in_range() {
        check(0, 0, Some(0));
        check(600, 5, Some(600_000_000_005));
        check(-1, 0, None);
        check(0, -1, None);
        check(i64::MAX, 0, None);
        check(9_223_372_036, 999_999_999, None);
    }

    /// The call's type selects the command, even if the fields of other types are set.
    #[test]
    fn the_call_type_selects_the_command() {
        let agent = AgentId(7);
        let all = ["mark_agent_gone", "drain_agent", "deactivate_agent", "reactivate_agent"];
        let expected: [Command; 4] = [
            MarkGone { agent }.into(),
            DrainAgent { agent, max_grace_ns: None, mark_gone: false }.into(),
            Deactivate { agent }.into(),
            Reactivate { agent }.into(),
        ];
        for (name, expected) in all.iter().zip(expected) {
            let part = |it: &&str| {
                let id = if it == name { "mine" } else { "another" };
                format!(r#""{it}":{{"agent_id":{{"value":"{id}"}}}}"#)
            };
            let parts: Vec<_> = all.iter().map(part).collect();
            let text = format!(r#"{{"type":"{}",{}}}"#, name.to_uppercase(), parts.join(","));
            let call: Call = protocol::json::from_slice(text.as_bytes()).expect("a call");
            assert_eq!(agent_id(&call), "mine", "{text}");
            assert_eq!(command(agent, &call), Ok(expected), "{text}");
        }
    }
}
