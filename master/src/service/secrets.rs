//! Seals uploaded secrets, reseals values for their controller, and shares the keys in the background.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controllers::Adapter;
use controllers::secrets::{Reseal, Secrets};
use futures::future::BoxFuture;
use platform_state::Sealed;
use platform_state::secrets::{Command, Replacement, context};
use protocol::access::Rights;
use scheduler_api::{Attachment, Error, Request, Upload};
use scheduler_core::{State, View};
use statemachine::Time;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::keys;
use super::master::Master;

/// The interval at which a master with keys checks that the others have them.
const SHARE_INTERVAL: Duration = Duration::from_secs(1);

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
        Some(keys::seal(master, term, &context(&name), &body).await?)
    };
    // Otherwise dry runs would test guesses without a trace.
    let same_as = value.as_ref().and_then(|_| version_with(master, &name, &body));
    Ok(Attachment::Secret { bytes: body.len(), value, same_as })
}

/// Returns the command that stores a secret of a release. A dry run seals nothing, but does compare the value.
pub(crate) async fn of_release(
    (master, term): (&Master, u64),
    permissions: &Rights,
    (name, plaintext): (&str, &[u8]),
    is_dry_run: bool,
) -> Result<Command, Error> {
    Upload::check_secret(permissions, name, plaintext.len())?;
    let value = if is_dry_run {
        let principal = permissions.principal().unwrap_or_default();
        tracing::info!(secret = name, principal, "a dry run compares a value with a secret");
        Sealed { key: 0, bytes: vec![0; plaintext.len()].into() }
    } else {
        keys::seal(master, term, &context(name), plaintext).await?
    };
    let same_as = version_with(master, name, plaintext);
    Ok(Command::SetSecret { name: name.into(), value, same_as, deploys: false, force: false })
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

/// Keeps sending this master's keys to the others, whether or not it leads. Dropping the handle stops it.
pub(crate) fn spawn_sharing(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            sleep(SHARE_INTERVAL).await;
            if !master.keyring.ids().is_empty() {
                keys::share(&master).await;
            }
        }
    }))
}

/// The adapter of [`Secrets`].
pub(crate) struct SecretAdapter(pub(crate) Arc<Master>);

impl Adapter<Secrets> for SecretAdapter {
    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(&self, _: u64, batch: Reseal) -> BoxFuture<'static, Vec<Replacement>> {
        let master = self.0.clone();
        Box::pin(async move { keys::replacements(&master, &batch) })
    }
}
