//! SUBSCRIBE and `UPDATE_FRAMEWORK`, the calls that carry a `FrameworkInfo`.

use bytes::Bytes;
use protocol::v1::scheduler::call::{Subscribe, UpdateFramework};
use statemachine::framework::{self, Description};
use statemachine::{FrameworkId, Rejection, Session};

use super::throttle::throttle;
use super::{CallError, Client, ValidCall, events};
use crate::leader::{Caller, ReplyTo};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::sessions::streams::{Encoding, Opened};
use crate::wire::{convert, validate};

/// Generates the secret that ties later calls to a subscription.
pub(crate) fn new_stream_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// Opens an event stream, whose first event is SUBSCRIBED or ERROR. Dropping it disconnects the
/// framework.
pub(crate) async fn subscribe(
    master: &Master,
    client: Client<'_>,
    stream_id: &str,
    encoding: Encoding,
    call: ValidCall,
) -> Result<Opened<Bytes>, CallError> {
    if call.tenant.is_some() {
        let principal =
            call.call.subscribe.as_ref().and_then(|it| it.framework_info.principal.as_deref());
        throttle(master, principal, true, &call).await?;
    }
    let subscribe = call.call.subscribe.ok_or(CallError::Unsupported(call.r#type))?;
    let opened = master.streams.open_scheduler(client.term, stream_id, encoding);
    let session = opened.session;
    let command = read_subscribe(&subscribe, session).and_then(|mut command| {
        command.description.tenant = call.tenant;
        if command.description.tenant.is_none() {
            let permissions = master.access.permissions(command.description.principal.as_ref());
            permissions.check_roles(command.description.roles.iter())?;
        }
        record_pid(&mut command.description, client);
        Ok(command)
    });
    match command {
        Ok(command) => {
            // The state machine decides again. Only here can a standby get a status that every client retries.
            if let Err(rejection @ Rejection::FrameworkInUse { .. }) =
                command.target(&master.committed.load().state)
            {
                return Err(rejection.into());
            }
            let caller = client.caller(&command.description);
            let caller = Caller { is_proven: client.principal.is_some(), ..caller };
            let (command, reply_to) = ((command.into(), call.bytes), ReplyTo::Scheduler(session));
            let submitted = master.inbox.submit(client.term, command, caller, reply_to).await;
            submitted.map_err(|_| CallError::LeadershipLost)?;
        }
        Err(cause) => events::fail(master, session, cause),
    }
    // A stream that was opened after the loss of leadership would never be closed.
    if master.leadership.now() != LeaderStatus::Leading(client.term) {
        return Err(CallError::LeadershipLost);
    }
    Ok(opened)
}

pub(super) fn record_pid(description: &mut Description, client: Client<'_>) {
    if let Some(pid) = client.pid {
        convert::framework::set_pid(description, pid.to_string());
    }
}

/// Validates a SUBSCRIBE and converts it to a command.
pub(crate) fn read_subscribe(
    subscribe: &Subscribe,
    session: Session,
) -> Result<framework::Subscribe, String> {
    let info = &subscribe.framework_info;
    validate::framework(info, &subscribe.suppressed_roles)?;
    let description = convert::framework::read(info);
    let given = subscribe.offer_constraints.as_ref();
    let wire_id = info.id.as_ref().map(|id| id.value.as_str()).filter(|id| !id.is_empty());
    Ok(framework::Subscribe {
        wire_id: wire_id.map(Into::into),
        constraints: convert::constraints::read(&description.roles, given)?,
        description,
        suppressed: subscribe.suppressed_roles.iter().map(|it| it.as_str().into()).collect(),
        session,
    })
}

/// Validates an `UPDATE_FRAMEWORK` and converts it to a command.
pub(crate) fn read_update(
    framework: FrameworkId,
    update: &UpdateFramework,
) -> Result<framework::Update, String> {
    let info = &update.framework_info;
    validate::framework(info, &update.suppressed_roles)
        .map_err(|cause| format!("Supplied FrameworkInfo is not valid: {cause}"))?;
    let description = convert::framework::read(info);
    let given = update.offer_constraints.as_ref();
    let constraints = convert::constraints::read(&description.roles, given)
        .map_err(|cause| format!("'UpdateFramework' call is not valid: {cause}"))?;
    let suppressed = update.suppressed_roles.iter().map(|it| it.as_str().into()).collect();
    Ok(framework::Update { framework, description, constraints, suppressed })
}
