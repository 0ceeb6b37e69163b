//! The scheduler service: validation, authorization, rate limits and submission of scheduler calls.
//! The v1 and v0 front ends only translate to and from it.
//!
//! A front end passes each call to [`validate()`], then to [`subscribe()`] or [`submit()`].

pub(crate) mod acknowledge;
pub(crate) mod command;
pub(crate) mod events;
mod metrics;
mod submit;
pub(crate) mod subscribe;
mod tenant;
mod throttle;

use std::time::Duration;

use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::Type;
use statemachine::framework::{Description, Tenant};
use statemachine::{Principal, Rejection};

pub(crate) use submit::{Pending, submit};
pub(crate) use subscribe::{new_stream_id, subscribe};

use crate::leader::Caller;
use crate::service::caller;
use crate::service::master::Master;
use crate::wire::validate::scheduler_call;

/// The sender of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    /// The term of the leader that received the call.
    pub(crate) term: u64,
    /// The authenticated principal, if any.
    pub(crate) principal: Option<&'a Principal>,
    /// The address of a v0 scheduler.
    pub(crate) pid: Option<&'a libprocess::Pid>,
}

/// Why a call was not executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("{0}")]
    Invalid(String),
    /// The call does not belong to the framework's current subscription.
    #[error("{0}")]
    WrongStream(String),
    /// The ACLs deny it.
    #[error("{0}")]
    Forbidden(String),
    #[error("{} is not supported by this version", .0.as_str_name())]
    Unsupported(Type),
    #[error(
        "Calls of frameworks {owner} exceed their limit, which --rate-limits sets, and the queue is full; retry in {retry_after:?}"
    )]
    RateLimited { owner: String, retry_after: Duration },
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("Leadership was lost; the outcome of the call is unknown")]
    LeadershipLost,
}

/// A call that has the fields its type requires.
#[derive(Debug)]
pub(crate) struct ValidCall {
    r#type: Type,
    /// Boxed, because several nested futures hold it.
    call: Box<Call>,
    /// Its size on the wire.
    bytes: usize,
    /// The namespace in which a SUBSCRIBE was authorized.
    tenant: Option<Tenant>,
}

impl ValidCall {
    pub(crate) fn r#type(&self) -> Type {
        self.r#type
    }

    /// Returns the framework id, which is empty in a first SUBSCRIBE.
    pub(crate) fn framework_id(&self) -> &str {
        self.call.framework_id.as_ref().map_or("", |id| &id.value)
    }
}

/// Runs the checks that do not depend on a subscription, and counts the call.
pub(crate) fn validate(
    master: &Master,
    client: Client<'_>,
    mut call: Call,
    bytes: usize,
) -> Result<ValidCall, CallError> {
    let r#type = scheduler_call(&call).map_err(|cause| {
        metrics::malformed(&master.counters, &call);
        CallError::Invalid(format!("Failed to validate scheduler::Call: {cause}"))
    })?;
    metrics::received(&master.counters, r#type, &call);
    let mut chosen = None;
    if let (Type::Subscribe, Some(subscribe)) = (r#type, &mut call.subscribe) {
        let info = &mut subscribe.framework_info;
        chosen = tenant::choose(master, client, info)?;
        match &chosen {
            // As for the built-in scheduler, that is the user of the tasks that name none.
            Some(tenant) if master.config.settings().root_submissions => {
                tenant::complete(info, tenant, "root");
            }
            Some(tenant) => tenant::complete(info, tenant, "nobody"),
            None => client.apply_principal(info)?,
        }
    }
    Ok(ValidCall { r#type, call: Box::new(call), bytes, tenant: chosen })
}

impl Client<'_> {
    /// Returns the principal that the journal records with a framework's command. In a namespace, that is the member.
    fn caller(self, framework: &Description) -> Caller {
        let member = self.principal.filter(|_| framework.tenant.is_some());
        caller::scheduler(member.or(framework.principal.as_ref()))
    }

    /// Fills in the authenticated principal, or checks that `info` names the same one.
    fn apply_principal(self, info: &mut FrameworkInfo) -> Result<(), CallError> {
        let Some(principal) = self.principal else { return Ok(()) };
        self.check_principal(info.principal.get_or_insert_with(|| principal.to_string()))
    }

    fn check_principal(self, named: &str) -> Result<(), CallError> {
        match self.principal {
            Some(principal) if **principal != *named => Err(CallError::Invalid(format!(
                "Authenticated principal '{principal}' does not match principal '{named}' set in `FrameworkInfo`"
            ))),
            _ => Ok(()),
        }
    }
}
