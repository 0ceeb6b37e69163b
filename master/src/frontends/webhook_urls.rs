//! Seals the URL in a request that sets a webhook.

use platform_state::namespaces::prefix_of_job;
use platform_state::webhooks::url_context;
use scheduler_api::permissions::is_administrator;
use scheduler_api::{Attachment, Error, Request};
use serde_json::Value;
use statemachine::cluster::FeatureLevel;

use crate::auth::Permissions;
use crate::service::keys;
use crate::service::master::Master;

/// Returns the sealed URL, unless the request is about something else or cannot change anything.
pub(super) async fn attachment(
    (master, term): (&Master, u64),
    permissions: &Permissions,
    request: &Request,
    body: &[u8],
) -> Result<Option<Attachment>, Error> {
    let ("PUT", ["webhooks", name]) = (request.method.as_str(), &request.segments()[..]) else {
        return Ok(None);
    };
    let machines = master.committed.machines();
    let is_operator = prefix_of_job(name).is_some_and(|it| permissions.is_operator_of(it));
    if machines.cluster.state.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS
        || !is_operator && !is_administrator(permissions)
        || request.flag("dryRun", false)?
    {
        return Ok(None);
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let Some(url) = body["url"].as_str() else { return Ok(None) };
    let (context, state) = (url_context(name), &machines.scheduler.platform.webhooks);
    // Sealing it again would give other bytes, so an unchanged webhook would write to the journal.
    let stored = state.webhooks.get(*name).and_then(|it| it.subscription.sealed_url.as_ref());
    let is_same = |sealed: &&_| {
        master.keyring.open(&context, sealed).is_ok_and(|text| text[..] == *url.as_bytes())
    };
    let sealed = match stored.filter(is_same) {
        Some(stored) => stored.clone(),
        None => keys::seal(master, term, &context, url.as_bytes()).await?,
    };
    Ok(Some(Attachment::Url(sealed)))
}
