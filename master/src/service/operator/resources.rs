//! Operator calls for reservations and persistent volumes.

use protocol::access::Rights;
use protocol::v1::master::Call;
use protocol::v1::master::call::Type;
use statemachine::Reply;
use statemachine::agent::Agent;
use statemachine::framework::Tenant;
use statemachine::operation::{Operate, Request};
use statemachine::resources::Resource;

use super::outcome::OperationRef;
use super::{Change, OperatorError, operates};
use crate::service::master::Master;
use crate::wire::convert::operation;

/// Executes a reservation or volume call.
pub(crate) async fn execute(
    master: &Master,
    change: &Change,

    call: &Call,
) -> Result<Option<OperationRef>, OperatorError> {
    let (agent, request) = read(call).ok_or_else(|| {
        // The field is optional only in GROW_VOLUME and SHRINK_VOLUME.
        OperatorError::Invalid("Failed to validate master::Call: 'agent_id' is not set".to_owned())
    })?;
    apply(master, change, &agent, request).await
}

/// Extracts the agent id and the operation from a call.
pub(crate) fn read(call: &Call) -> Option<(String, Request)> {
    let (agent, request) = match call.r#type() {
        Type::ReserveResources => {
            let it = call.reserve_resources.as_ref()?;
            (&it.agent_id, operation::reserve(&it.source, &it.resources, None))
        }
        Type::UnreserveResources => {
            let it = call.unreserve_resources.as_ref()?;
            (&it.agent_id, Request::Unreserve(operation::given(&it.resources, None)))
        }
        Type::CreateVolumes => {
            let it = call.create_volumes.as_ref()?;
            (&it.agent_id, Request::Create(operation::given(&it.volumes, None)))
        }
        Type::DestroyVolumes => {
            let it = call.destroy_volumes.as_ref()?;
            (&it.agent_id, Request::Destroy(operation::given(&it.volumes, None)))
        }
        Type::GrowVolume => {
            let it = call.grow_volume.as_ref()?;
            (it.agent_id.as_ref()?, operation::grow(&it.volume, &it.addition, None))
        }
        _ => {
            let it = call.shrink_volume.as_ref()?;
            (it.agent_id.as_ref()?, operation::shrink(&it.volume, it.subtract, None))
        }
    };
    Some((agent.value.clone(), request))
}

/// Authorizes and commits an operation. Returns a reference for tracking its outcome.
pub(crate) async fn apply(
    master: &Master,
    change: &Change,
    agent: &str,
    request: Request,
) -> Result<Option<OperationRef>, OperatorError> {
    let state = master.committed.state();
    let agent = state.parse_agent(agent);
    let known = agent.and_then(|id| state.agents.get(&id));
    if !known.is_some_and(|it| releases_own(&change.permissions, it, &request)) {
        change.permissions.check_conversion(&request).map_err(OperatorError::Forbidden)?;
    }
    Ok(match change.submit(master, Operate { agent, request }).await?? {
        Reply::Converted(agent, directive) => Some(OperationRef { agent, directive }),
        _ => None,
    })
}

/// Returns whether an operator of namespaces only gives up what their frameworks have reserved or created.
fn releases_own(rights: &Rights, agent: &Agent, request: &Request) -> bool {
    let (Request::Unreserve(Ok(resources)) | Request::Destroy(Ok(resources))) = request else {
        return false;
    };
    let owner = |given: &Resource| match given.volume_id() {
        // A request can name any creator, so the agent's volume decides.
        Some(id) => Tenant::of_resource(agent.total.iter().find(|it| it.volume_id() == Some(id))?),
        None => Tenant::of_resource(given),
    };
    !resources.is_empty()
        && resources.iter().all(|it| owner(it).is_some_and(|own| operates(rights, &own)))
}
