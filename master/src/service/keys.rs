//! Creates, distributes and rotates the keys that seal values.
//!
//! A key seals nothing before a majority of the masters has stored it, as for a journal entry. Every master keeps
//! sending its keys to the others, so one that was down or has joined gets them from whichever master is up.

use std::collections::BTreeSet;
use std::time::Duration;

use controllers::secrets::{Reseal, outdated};
use futures::future::join_all;
use journal::MemberStatus;
use platform_state::Sealed;
use platform_state::secrets::{Command, Replacement};
use scheduler_core::services::Rejection;

use super::builtin::decide_platform;
use super::master::Master;
use crate::leader::Caller;

/// How long a leader waits for the active key before it replaces it, as after a restore without the keys.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a value was not sealed, or a key not activated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(
        "cannot copy a new encryption key to a majority of the masters; check `mesolith quorum show`"
    )]
    NoMajority,
    #[error("the leader changed; retry")]
    Deposed,
    #[error(transparent)]
    Keyring(#[from] keyring::Error),
}

impl From<KeyError> for scheduler_api::Error {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Rejected(_) | KeyError::Keyring(_) => Self::Conflict(error.to_string()),
            KeyError::NoMajority | KeyError::Deposed => Self::Unavailable(error.to_string()),
        }
    }
}

/// Encrypts a value on the leader. The cluster's first value creates its first key.
pub(crate) async fn seal(
    master: &Master,
    term: u64,
    context: &str,
    plaintext: &[u8],
) -> Result<Sealed, KeyError> {
    let key = match usable(master) {
        Some(key) => key,
        None => Box::pin(provide(master, term)).await?,
    };
    Ok(master.keyring.seal(key, context, plaintext)?)
}

/// Activates a new key, and seals every value again with it.
pub(crate) async fn rotate(master: &Master, term: u64, caller: Caller) -> Result<(), KeyError> {
    activate(master, term, caller, &mut *master.next_key.lock().await).await?;
    reseal(master, term).await
}

/// Seals the values of earlier keys with the active one, except those whose key this master lacks.
pub(crate) async fn reseal(master: &Master, term: u64) -> Result<(), KeyError> {
    let batches = outdated(&master.committed.machines().scheduler.platform);
    for batch in batches {
        let values = replacements(master, &batch);
        if !values.is_empty() {
            commit(master, term, Caller::default(), Command::ResealValues { values }).await?;
        }
    }
    Ok(())
}

/// Seals values with another key, except those for which this master lacks a key.
pub(super) fn replacements(master: &Master, batch: &Reseal) -> Vec<Replacement> {
    let replace = |old| Some(Replacement::of(old, master.keyring.reseal(batch.key, old).ok()?));
    batch.values.iter().filter_map(replace).collect()
}

/// Sends this master's keys to the others, and returns the keys of each member. An unreachable one counts as empty.
pub(crate) async fn share(master: &Master) -> Vec<(MemberStatus, BTreeSet<u64>)> {
    let status = master.journal.status();
    master.key_sender.retain(&status.members);
    let own = status.node;
    let send = |member: MemberStatus| async move {
        if member.node == own {
            return (member, master.keyring.ids());
        }
        let held =
            master.key_sender.send(&master.keyring, (&member.address, &member.incarnation)).await;
        if let Err(error) = &held {
            tracing::debug!(address = member.address, %error, "cannot send encryption keys");
        }
        (member, held.unwrap_or_default())
    };
    join_all(status.members.into_iter().map(send)).await
}

fn active(master: &Master) -> Option<u64> {
    master.committed.machines().scheduler.platform.secrets.key
}

fn usable(master: &Master) -> Option<u64> {
    active(master).filter(|it| master.keyring.contains(*it))
}

async fn provide(master: &Master, term: u64) -> Result<u64, KeyError> {
    let mut next = master.next_key.lock().await;
    let began = tokio::time::Instant::now();
    while active(master).is_some() && usable(master).is_none() && began.elapsed() < ARRIVAL_TIMEOUT
    {
        tokio::time::sleep(ARRIVAL_POLL_INTERVAL).await;
    }
    match usable(master) {
        Some(key) => Ok(key),
        None => activate(master, term, Caller::default(), &mut next).await,
    }
}

async fn activate(
    master: &Master,
    term: u64,
    caller: Caller,
    next: &mut Option<u64>,
) -> Result<u64, KeyError> {
    let key = if let Some(key) = *next {
        key
    } else {
        let keyring = master.keyring.clone();
        let generated = tokio::task::spawn_blocking(move || keyring.generate()).await;
        *next.insert(generated.map_err(|_| KeyError::Deposed)??)
    };
    let mut voters = share(master).await;
    voters.retain(|(member, _)| member.voter);
    if 2 * voters.iter().filter(|(_, held)| held.contains(&key)).count() <= voters.len() {
        return Err(KeyError::NoMajority);
    }
    // A key whose activation has an unknown outcome is not used for a later rotation.
    *next = None;
    commit(master, term, caller, Command::ActivateKey { key }).await?;
    tracing::info!(
        key = format!("{key:016x}"),
        "activated a new encryption key; backups need it, so save it with `mesolith secret key export`"
    );
    Ok(key)
}

async fn commit(
    master: &Master,
    term: u64,
    caller: Caller,
    command: Command,
) -> Result<(), KeyError> {
    let decided = decide_platform(master, term, caller, command.into()).await;
    decided.map_err(|_| KeyError::Deposed)?.map_err(KeyError::from)
}
