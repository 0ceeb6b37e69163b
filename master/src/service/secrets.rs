//! Seals uploaded secrets, and maintains the store in the background.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use platform_state::secrets::context;
use protocol::access::Rights;
use scheduler_api::{Attachment, Error, Request, Upload};
use scheduler_core::services::secrets::collection;
use statemachine::Time;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::builtin::decide_platform;
use super::keys;
use super::master::Master;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;

/// The interval at which a master with keys checks that the others have them.
const SHARE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the leader completes an interrupted rotation, and collects unused values and files.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(20);

/// Converts the raw body of an upload. A secret's plaintext goes no further than this function.
pub(crate) async fn attachment(
    (master, term): (&Master, u64),
    permissions: &Rights,
    (upload, request): (Upload, &Request),
    body: Bytes,
) -> Result<Attachment, Error> {
    let Upload::Secret(name) = upload else {
        let content = body.clone();
        let digest = tokio::task::spawn_blocking(move || pki::fingerprint(&body)).await;
        let digest = digest.map_err(|error| Error::Unavailable(error.to_string()))?;
        return Ok(Attachment::File { digest, content });
    };
    Upload::check_secret(permissions, &name, body.len())?;
    let value = if request.flag("dryRun", false)? {
        None
    } else {
        let sealed = keys::seal(master, term, &context(&name), &body).await;
        Some(sealed.map_err(|error| match error {
            keys::KeyError::FeatureLevel | keys::KeyError::Keyring(_) => {
                Error::Conflict(error.to_string())
            }
            _ => Error::Unavailable(error.to_string()),
        })?)
    };
    // Otherwise dry runs would test guesses without a trace.
    let same_as = value.as_ref().and_then(|_| version_with(master, &name, &body));
    Ok(Attachment::Secret { bytes: body.len(), value, same_as })
}

/// Finds the retained version of a secret that has this plaintext.
fn version_with(master: &Master, name: &str, plaintext: &[u8]) -> Option<Time> {
    let (machines, context) = (master.committed.machines(), context(name));
    let secret = machines.scheduler.platform.secrets.secrets.get(name)?;
    // Hashes are compared in constant time.
    let hash = blake3::hash(plaintext);
    let is_same =
        |sealed| master.keyring.open(&context, sealed).is_ok_and(|it| blake3::hash(&it) == hash);
    let versions = [secret.current].into_iter().chain(secret.values.keys().copied());
    versions.into_iter().find(|it| secret.values.get(it).is_some_and(is_same))
}

/// Masks URI passwords, and the values of the secrets that a client may use, in its text. Masking other secrets would
/// confirm its guesses.
pub(crate) fn masked(master: &Master, permissions: &Rights, text: &str) -> String {
    let machines = master.committed.machines();
    let mut values = Vec::new();
    for (name, secret) in &machines.scheduler.platform.secrets.secrets {
        if Upload::check_secret(permissions, name, 1).is_ok() {
            let sealed = secret.values.values();
            let opened = sealed.filter_map(|it| master.keyring.open(&context(name), it).ok());
            values.extend(opened.filter(|it| it.trim_ascii().len() <= text.len()));
        }
    }
    let masked = task_secrets::masking::mask(text.as_bytes(), None, &values);
    protocol::redact::uri_passwords(&String::from_utf8_lossy(&masked)).into_owned()
}

/// Shares keys, and maintains the store whenever this master leads. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let sharing = async {
            loop {
                sleep(SHARE_INTERVAL).await;
                if !master.keyring.ids().is_empty() {
                    keys::share(&master).await;
                }
            }
        };
        let maintaining = async {
            loop {
                sleep(MAINTENANCE_INTERVAL).await;
                if let LeaderStatus::Leading(term) = master.leadership.now() {
                    maintain(&master, term).await;
                }
            }
        };
        tokio::select! {
            () = sharing => {}
            () = maintaining => {}
        }
    }))
}

async fn maintain(master: &Master, term: u64) {
    if let Err(error) = keys::reseal(master, term).await {
        tracing::debug!(%error, "cannot seal values with the active key; retrying");
    }
    let (machines, now) = (master.committed.machines(), master.now());
    let unused = tokio::task::spawn_blocking(move || collection(&machines.scheduler, now)).await;
    if let Ok(Some(command)) = unused {
        // The next leader, or the next round, repeats it.
        let _ = decide_platform(master, term, Caller::default(), command.into()).await;
    }
}
