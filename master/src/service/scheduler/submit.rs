//! Submits the calls of a subscribed scheduler to the leader.

use std::sync::Arc;

use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::Type;
use statemachine::framework::Framework;
use statemachine::{Command, Rejection, Reply, State};
use tokio::sync::oneshot;

use super::command::{accept, command};
use super::subscribe::{read_update, record_pid};
use super::throttle::throttle;
use super::{CallError, Client, ValidCall, acknowledge, metrics, tenant};
use crate::auth::Permissions;
use crate::leader::ReplyTo;
use crate::service::builtin::Snapshot;
use crate::service::effects;
use crate::service::master::Master;

/// A call in the leader's queue. It is executed even if this is dropped.
#[derive(Debug)]
pub(crate) struct Pending(oneshot::Receiver<Result<Reply, Rejection>>);

impl Pending {
    /// Waits until the call is committed or rejected.
    pub(crate) async fn committed(self) -> Result<(), CallError> {
        self.0.await.map_err(|_| CallError::LeadershipLost)??;
        Ok(())
    }
}

/// Queues any call other than SUBSCRIBE. Calls are executed in the order in which they are queued.
///
/// Returns `None` if there is nothing to wait for. That includes acknowledgements: an update is
/// resent until its acknowledgement is durable.
pub(crate) async fn submit(
    master: &Master,
    client: Client<'_>,
    stream_id: Option<&[u8]>,
    call: ValidCall,
) -> Result<Option<Pending>, CallError> {
    let (r#type, is_known) = (call.r#type, names_known_agent(master, &call.call));
    let result = enqueue(master, client, stream_id, call).await;
    if !matches!(result, Err(CallError::RateLimited { .. })) {
        metrics::validity(&master.counters, r#type, result.is_ok() && is_known);
    }
    result
}

/// Checks the agent of an acknowledgement. One for an unknown agent is accepted and has no effect.
fn names_known_agent(master: &Master, call: &Call) -> bool {
    call.acknowledge.as_ref().is_none_or(|acknowledge| {
        let known = master.committed.load();
        let agent = known.state.parse_agent(&acknowledge.agent_id.value);
        agent.is_some_and(|agent| known.state.agents.contains_key(&agent))
    })
}

async fn enqueue(
    master: &Master,
    client: Client<'_>,
    stream_id: Option<&[u8]>,
    mut call: ValidCall,
) -> Result<Option<Pending>, CallError> {
    let identify = |call: &ValidCall| {
        let committed = master.committed.load();
        let framework =
            subscribed_framework(master, &committed.state, client, stream_id, call.framework_id());
        let framework = framework.inspect_err(|_| master.counters.count("dropped_messages"));
        framework.map(|framework| (committed, framework))
    };
    let (mut committed, mut framework) = identify(&call)?;
    let principal = framework.description.principal.as_deref();
    if throttle(master, principal, framework.tenant().is_some(), &call).await? {
        // The framework may have been removed or may have failed over during the wait.
        (committed, framework) = identify(&call)?;
    }
    if !master.modules.hooks.is_empty()
        && let Some(accept) = &mut call.call.accept
    {
        Box::pin(master.modules.decorate(&committed.state, &framework, accept)).await;
        (committed, framework) = identify(&call)?;
    }
    let (r#type, bytes) = (call.r#type, call.bytes);
    metrics::per_framework(&master.counters, framework.id, r#type, &call.call);
    let Some(command) = to_command(master, &committed.state, &framework, client, call)? else {
        return Ok(None);
    };
    let ((reply_to, directive), pending) = match &command {
        Command::Acknowledge(call) => (acknowledge::route(master, &committed.state, call), None),
        _ if r#type == Type::AcknowledgeOperationStatus => ((ReplyTo::Discard, None), None),
        _ => {
            let (sender, receiver) = oneshot::channel();
            ((ReplyTo::Caller(sender), None), Some(Pending(receiver)))
        }
    };
    let caller = client.caller(&framework.description);
    let submitted = master.inbox.submit(client.term, (command, bytes), caller, reply_to).await;
    submitted.map_err(|_| CallError::LeadershipLost)?;
    if let Some((session, directive)) = directive {
        effects::direct(master, session, effects::directive_message(&committed.state, directive));
    }
    Ok(pending)
}

fn to_command(
    master: &Master,
    state: &State,
    framework: &Framework,
    client: Client<'_>,
    ValidCall { r#type, mut call, .. }: ValidCall,
) -> Result<Option<Command>, CallError> {
    // In a namespace, admission takes the place of the ACLs.
    let permissions = match framework.tenant() {
        Some(_) => Permissions::default(),
        None => master.access.permissions(framework.description.principal.as_ref()),
    };
    if let (Type::UpdateFramework, Some(update)) = (r#type, &mut call.update_framework) {
        let info = &mut update.framework_info;
        match framework.tenant() {
            Some(own) => tenant::complete(info, own, &framework.description.user),
            None => client.apply_principal(info)?,
        }
        let mut update = read_update(framework.id, update).map_err(CallError::Invalid)?;
        permissions.check_roles(update.description.roles.iter()).map_err(CallError::Forbidden)?;
        update.description.tenant = framework.tenant().cloned();
        record_pid(&mut update.description, client);
        return Ok(Some(update.into()));
    }
    if r#type == Type::Accept && framework.tenant().is_some() {
        let snapshot = Snapshot::latest(master);
        let context = snapshot.context(master, &permissions);
        let accept =
            accept(context.view.cluster, (framework.id, &permissions), Some(context), *call);
        return Ok(Some(accept.into()));
    }
    command(state, (framework.id, &permissions), r#type, *call)
}

/// Finds the calling framework, and checks that the call belongs to its current subscription.
fn subscribed_framework(
    master: &Master,
    state: &State,
    client: Client<'_>,
    stream_id: Option<&[u8]>,
    wire_id: &str,
) -> Result<Arc<Framework>, CallError> {
    let framework = tenant::authorize(master, client, state.framework_by_wire_id(wire_id))?;
    let current = framework.session().and_then(|session| master.streams.stream_id(session));
    let current = current.ok_or(Rejection::FrameworkNotSubscribed)?;
    match stream_id {
        None => Err(CallError::WrongStream(
            "All non-subscribe calls should include the 'Mesos-Stream-Id' header".to_owned(),
        )),
        Some(given) if given == current.as_bytes() => Ok(framework.clone()),
        Some(given) => Err(CallError::WrongStream(format!(
            "The stream ID '{}' included in this request didn't match the stream ID currently \
             associated with framework ID {wire_id}",
            given.escape_ascii()
        ))),
    }
}
