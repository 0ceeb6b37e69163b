//! Applies the rate limits to scheduler calls.

use protocol::v1::scheduler::call::Type;

use super::{CallError, ValidCall};
use crate::auth::rate_limit::Cost;
use crate::service::master::Master;

/// Waits for a rate-limit slot of a framework's principal, and returns whether it had to wait.
pub(super) async fn throttle(
    master: &Master,
    principal: Option<&str>,
    is_tenant: bool,
    call: &ValidCall,
) -> Result<bool, CallError> {
    let is_expensive = match call.r#type {
        Type::Subscribe | Type::UpdateFramework | Type::Revive => true,
        Type::Reconcile => call.call.reconcile.as_ref().is_none_or(|it| it.tasks.is_empty()),
        _ => false,
    };
    let is_acknowledgement = call.r#type == Type::Acknowledge;
    let cost = is_tenant.then_some(Cost { bytes: call.bytes, is_expensive, is_acknowledgement });
    master.admission.admit(principal, cost).await.map_err(|retry_after| {
        let owner = principal.map_or("without a principal".into(), |name| format!("of '{name}'"));
        CallError::RateLimited { owner, retry_after }
    })
}
