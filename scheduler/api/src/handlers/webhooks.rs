//! The routes of webhooks, and of the hosts that they may call.

use platform_state::namespaces::prefix_of_job;
use platform_state::webhooks::{self, Command, Format, Kind, Subscription, origin_of};
use routes::types::{ChangeWebhookHosts, SetWebhook, Webhook, Webhooks};
use scheduler_admission::json::timestamp;
use scheduler_admission::permissions::is_administrator;
use scheduler_admission::{Attachment, Body, Context, Error, Intent, Reader, Request};
use scheduler_core::services;
use statemachine::cluster::FeatureLevel;

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::WEBHOOKS, |it, _| Ok(list(it))),
        Route::change(routes::SET_WEBHOOK, set),
        Route::action(routes::REMOVE_WEBHOOK, |_, _, name| {
            Ok(intent(Command::RemoveWebhook { webhook: name.into() }))
        }),
        Route::action(routes::TEST_WEBHOOK, |_, _, name| {
            Ok(intent(Command::TestWebhook { webhook: name.into() }))
        }),
        Route::change(routes::CHANGE_WEBHOOK_HOSTS, |_, _, _, body: ChangeWebhookHosts| {
            Ok(intent(Command::ChangeWebhookHosts { allowed: body.allow, revoked: body.revoke }))
        }),
    ]
}

fn intent(command: Command) -> Intent {
    Intent::services(services::Command::Platform(command.into()), 204, Body::Empty)
}

fn set(
    reader: &mut Reader<'_>,
    request: &Request,
    name: &str,
    body: SetWebhook,
) -> Result<Intent, Error> {
    let kind = |text: &String| {
        let names = Kind::SELECTABLE.map(Kind::as_str).join(", ");
        let found = Kind::SELECTABLE.into_iter().find(|it| it.as_str() == text);
        found.ok_or_else(|| Error::invalid("/kinds", format!("must be among {names}")))
    };
    let requested = body.format.as_deref().unwrap_or(Format::Json.as_str());
    let format = Format::ALL.into_iter().find(|it| it.as_str() == requested).ok_or_else(|| {
        let names = Format::ALL.map(Format::as_str).join(", ");
        Error::invalid("/format", format!("must be among {names}"))
    })?;
    let (url, sealed_url) = match &request.attachment {
        Some(Attachment::Url(sealed)) => {
            let hosts = &reader.context.state.platform.webhooks.hosts;
            hosts.check_url(&body.url).map_err(|cause| Error::invalid("/url", cause))?;
            (origin_of(&body.url), Some(sealed.clone()))
        }
        _ => (body.url, None),
    };
    let level = reader.context.view.cluster.cluster.feature_level;
    let author =
        reader.context.permissions.principal().filter(|_| level >= FeatureLevel::SAFE_DEFAULTS);
    let mut subscription = Subscription {
        author: author.map(Into::into),
        is_suspended: false,
        url: url.into(),
        sealed_url,
        kinds: body.kinds.iter().map(kind).collect::<Result<_, _>>()?,
        workloads: body.workloads.into_iter().map(Into::into).collect(),
        format,
        link: body.link.map(Into::into),
    };
    if subscription.kinds.contains(&Kind::DataLost) && level < FeatureLevel::SAFE_DEFAULTS {
        return Err(Error::invalid("/kinds", "data-lost needs all masters to be upgraded first"));
    }
    if subscription.kinds.is_empty() && !matches!(format, Format::Json | Format::Heartbeat) {
        subscription.kinds.extend(Kind::OF_OUTAGES);
    }
    Ok(intent(Command::SetWebhook { webhook: name.into(), subscription }))
}

/// Only administrators see the hosts, which describe the cluster's network.
fn list(context: Context<'_>) -> Webhooks {
    let (state, rights) = (&context.state.platform.webhooks, context.permissions);
    let sees_all = is_administrator(rights);
    let visible = state.webhooks.iter().filter(|(name, _)| {
        sees_all || prefix_of_job(name).is_some_and(|it| rights.is_member_of(it))
    });
    Webhooks {
        webhooks: visible.map(|(name, it)| show(name, it)).collect(),
        hosts: sees_all.then(|| state.hosts.iter().map(str::to_owned).collect()),
    }
}

fn show(name: &str, webhook: &webhooks::Webhook) -> Webhook {
    let Subscription { url, kinds, workloads, format, link, .. } = &webhook.subscription;
    Webhook {
        name: name.to_owned(),
        origin: origin_of(url),
        kinds: kinds.iter().map(|it| it.as_str().to_owned()).collect(),
        workloads: workloads.iter().map(ToString::to_string).collect(),
        pending: webhook.pending.len(),
        pending_tests: Some(webhook.pending.values().filter(|it| it.kind == Kind::Test).count()),
        pending_since: webhook.pending.values().next().map(|it| timestamp(it.at)),
        delivered: webhook.delivered,
        dropped: webhook.dropped,
        failure: webhook.failure.as_deref().map(Into::into),
        format: format.as_str().to_owned(),
        link: link.as_deref().map(Into::into),
        outages: webhook.outages.len(),
    }
}
