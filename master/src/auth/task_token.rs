//! The token of a task's identity: the task and an expiry, sealed with the key of the secrets.

use identity::token::{Bearer, TokenError};
use keyring::Keyring;
use platform_state::Sealed;
use scheduler_core::State;
use scheduler_core::services::identity::of_task;
use serde::{Deserialize, Serialize};
use statemachine::{Principal, TaskId, Time};
use task_launch::identity::LIFETIME;

/// The context in which a token is sealed. No stored value has it.
pub(crate) const CONTEXT: &str = "identity/task";
const LIFETIME_MS: u64 = LIFETIME.as_secs() * 1000;

#[derive(Serialize, Deserialize)]
struct Claims {
    task: TaskId,
    /// Distinguishes the task from one that a restored cluster launches with the same id.
    launched_at: Time,
    expires: Time,
}

/// Returns the plaintext of a new token.
pub(crate) fn claims(task: TaskId, launched_at: Time, now: Time) -> Vec<u8> {
    let claims = Claims { task, launched_at, expires: now.after_ms(LIFETIME_MS) };
    serde_json::to_vec(&claims).unwrap_or_default()
}

/// Returns the principal and the expiry of a token, while its task has an identity.
pub(crate) fn open(
    keyring: &Keyring,
    (state, cluster): (&State, &statemachine::State),
    sealed: &Sealed,
) -> Result<(Principal, Time), TokenError> {
    let opened = keyring.open(CONTEXT, sealed).ok();
    let claims = opened.and_then(|it| serde_json::from_slice::<Claims>(&it).ok());
    // A follower may not have applied the launch yet, and waits for that if the token is unknown.
    let Claims { task, launched_at, expires } = claims
        .filter(|it| it.launched_at <= cluster.cluster.now)
        .ok_or_else(|| TokenError::Unknown(Bearer::of_task(sealed).id().into()))?;
    if state.access_suspended_at().is_some() {
        let cause = "the masters were restored, which suspends all identities until `mesolith backup confirm-restore`";
        return Err(TokenError::Ended(cause.into()));
    }
    let is_same = state.task(cluster, &task).is_some_and(|it| it.launched_at == launched_at);
    let principal = of_task((state, cluster), &task).filter(|_| is_same);
    let ended =
        || TokenError::Ended(format!("the token's task {task} has ended or is unreachable"));
    Ok((principal.ok_or_else(ended)?, expires))
}
