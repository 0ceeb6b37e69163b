//! Converts scheduler calls to state machine commands.

use prost::Message;
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::Type;
use scheduler_api::Context;
use scheduler_api::frameworks::Admission;
use statemachine::framework::Framework;
use statemachine::{Command, FrameworkId, State, framework, maintenance, offer, operation, task};

use super::CallError;
use crate::auth::Permissions;
use crate::wire::validate::ValidationContext;
use crate::wire::{self, convert};

/// Converts a call. Returns `None` for a call that is accepted and has no effect, as in Mesos.
pub(crate) fn command(
    state: &State,
    (framework, permissions): (FrameworkId, &Permissions),
    r#type: Type,
    call: Call,
) -> Result<Option<Command>, CallError> {
    let roles = |roles: Vec<String>| roles.into_iter().map(Into::into).collect();
    let command = match r#type {
        Type::Teardown => framework::Teardown { framework }.into(),
        Type::Revive => {
            let roles = roles(call.revive.unwrap_or_default().roles);
            framework::Revive { framework, roles }.into()
        }
        Type::Suppress => {
            let roles = roles(call.suppress.unwrap_or_default().roles);
            framework::Suppress { framework, roles }.into()
        }
        Type::Accept => accept(state, (framework, permissions), None, call).into(),
        Type::Decline => decline(state, framework, call).into(),
        Type::Kill | Type::Shutdown | Type::Acknowledge | Type::Reconcile | Type::Message => {
            return Ok(task_command(state, framework, r#type, call));
        }
        Type::AcceptInverseOffers => {
            let accept = call.accept_inverse_offers.unwrap_or_default();
            let offers = (accept.inverse_offer_ids, accept.filters);
            answer_inverse_offers(state, framework, offers, true).into()
        }
        Type::DeclineInverseOffers => {
            let decline = call.decline_inverse_offers.unwrap_or_default();
            let offers = (decline.inverse_offer_ids, decline.filters);
            answer_inverse_offers(state, framework, offers, false).into()
        }
        Type::Request => return Ok(None),
        Type::AcknowledgeOperationStatus => {
            let acknowledge = call.acknowledge_operation_status.unwrap_or_default();
            let Some(update) = convert::status::update_id(&acknowledge.uuid) else {
                return Ok(None);
            };
            let operation = acknowledge.operation_id.value.into();
            operation::Acknowledge { framework, operation, update }.into()
        }
        Type::ReconcileOperations => {
            let requested = call.reconcile_operations.unwrap_or_default().operations;
            let query = |it: protocol::v1::scheduler::call::reconcile_operations::Operation| {
                let agent = it.agent_id.and_then(|id| state.parse_agent(&id.value));
                operation::Question { operation: it.operation_id.value.into(), agent }
            };
            let operations = requested.into_iter().map(query).collect();
            operation::Reconcile { framework, operations }.into()
        }
        Type::Subscribe | Type::UpdateFramework | Type::Unknown => {
            return Err(CallError::Unsupported(r#type));
        }
    };
    Ok(Some(command))
}

/// Converts an ACCEPT. A namespace's framework has no operations without the `admission` context.
pub(crate) fn accept(
    state: &State,
    (framework, permissions): (FrameworkId, &Permissions),
    admission: Option<Context<'_>>,
    call: Call,
) -> offer::Accept {
    let mut accept = call.accept.unwrap_or_default();
    let reference = |id: protocol::v1::OfferId| offer::OfferReference {
        id: state.parse_offer(&id.value),
        text: id.value.into(),
    };
    let offers: Vec<_> = accept.offer_ids.into_iter().map(reference).collect();
    let first = offers.iter().find_map(|offer| state.offers.get(&offer.id?));
    // A framework that was removed in the meantime gets no operations.
    let known = state.frameworks.get(&framework);
    let read = |operation| {
        let known: &Framework = known?;
        let context = ValidationContext::of(state, (known, permissions), first.map(AsRef::as_ref));
        let Some(tenant) = known.tenant() else {
            return convert::operation::read(state, context, operation);
        };
        let agent = first.and_then(|offer| state.agents.get(&offer.agent)).map(AsRef::as_ref);
        let admission = Admission { context: admission?, framework: known, tenant, agent };
        wire::tenant::read(admission, context, operation)
    };
    let operations = std::mem::take(&mut accept.operations).into_iter().filter_map(read);
    offer::Accept {
        framework,
        operations: operations.collect(),
        offers,
        refuse_seconds: accept.filters.as_ref().map(protocol::v1::Filters::refuse_seconds),
    }
}

fn decline(state: &State, framework: FrameworkId, call: Call) -> offer::Decline {
    let decline = call.decline.unwrap_or_default();
    offer::Decline {
        framework,
        offers: decline.offer_ids.iter().filter_map(|id| state.parse_offer(&id.value)).collect(),
        refuse_seconds: decline.filters.as_ref().map(protocol::v1::Filters::refuse_seconds),
    }
}

fn answer_inverse_offers(
    state: &State,
    framework: FrameworkId,
    (ids, filters): (Vec<protocol::v1::OfferId>, Option<protocol::v1::Filters>),
    accepts: bool,
) -> maintenance::AnswerInverseOffers {
    maintenance::AnswerInverseOffers {
        framework,
        offers: ids.iter().filter_map(|id| state.parse_offer(&id.value)).collect(),
        accepts,
        refuse_seconds: filters.as_ref().map(protocol::v1::Filters::refuse_seconds),
    }
}

fn task_command(
    state: &State,
    framework: FrameworkId,
    r#type: Type,
    call: Call,
) -> Option<Command> {
    let agent = |id: &protocol::v1::AgentId| state.parse_agent(&id.value);
    Some(match r#type {
        Type::Kill => {
            let kill = call.kill?;
            task::Kill {
                framework,
                task: kill.task_id.value.into(),
                agent: kill.agent_id.map(|id| state.named_agent(&id.value)),
                policy: kill.kill_policy.map_or_default(|it| it.encode_to_vec()).into(),
            }
            .into()
        }
        Type::Shutdown => {
            let shutdown = call.shutdown?;
            let executor = shutdown.executor_id.value.into();
            let agent = agent(&shutdown.agent_id);
            task::ShutdownExecutor { framework, agent, executor }.into()
        }
        Type::Acknowledge => {
            let acknowledge = call.acknowledge?;
            task::Acknowledge {
                framework,
                agent: agent(&acknowledge.agent_id),
                task: acknowledge.task_id.value.into(),
                update: convert::status::update_id(&acknowledge.uuid)?,
            }
            .into()
        }
        Type::Reconcile => {
            let query = |it: protocol::v1::scheduler::call::reconcile::Task| task::Question {
                task: it.task_id.value.into(),
                agent: it.agent_id.map(|id| state.named_agent(&id.value)),
            };
            let tasks = call.reconcile?.tasks.into_iter().map(query).collect();
            task::Reconcile { framework, tasks }.into()
        }
        Type::Message => {
            let message = call.message?;
            task::MessageExecutor {
                framework,
                agent: agent(&message.agent_id),
                executor: message.executor_id.value.into(),
                data: message.data.into(),
            }
            .into()
        }
        _ => return None,
    })
}
