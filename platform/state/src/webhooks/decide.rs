//! Decides the commands about webhooks.

use std::sync::Arc;

use statemachine::Time;

use super::events::Event;
use super::hosts::check_link;
use super::model::{Format, Kind, Notification, State, Subscription, Webhook};
use super::outages::{Member, Outage};
use crate::Rejection;
use crate::namespaces::prefix_of_job;

/// The maximum number of webhooks in the cluster, and in one namespace.
const WEBHOOKS_MAX: usize = 1000;
const WEBHOOKS_PER_NAMESPACE_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 128;
/// The maximum number of workloads that a webhook names, and the size of each name.
const WORKLOADS_MAX: usize = 100;
const WORKLOAD_BYTES_MAX: usize = 129;
const CAUSE_CHARS_MAX: usize = 500;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Adds and removes hosts that webhooks may call.
        ChangeWebhookHosts { allowed: Vec<String>, revoked: Vec<String> },
        /// Creates or changes a webhook.
        SetWebhook { webhook: Arc<str>, subscription: Subscription },
        /// Removes a webhook with its queue.
        RemoveWebhook { webhook: Arc<str> },
        /// Queues a notification of the kind `test`.
        TestWebhook { webhook: Arc<str> },
        /// Records that the receiver has accepted notifications or, without numbers, a periodic request.
        ConfirmDelivery { webhook: Arc<str>, numbers: Vec<u64> },
        /// Removes a notification from the queue, undelivered.
        DropNotification { webhook: Arc<str>, number: u64 },
        /// Records why a delivery failed.
        FailDelivery { webhook: Arc<str>, cause: String },
        /// Opens an outage with the next number, and queues its notification. No member may belong to another.
        BeginOutage { webhook: Arc<str>, outage: Outage, members: Vec<Member> },
        /// Replaces the description of an open outage, and adds and removes members.
        ChangeOutage { webhook: Arc<str>, outage: Outage, joined: Vec<Member>, left: Vec<Arc<str>> },
        /// Ends an open outage, and queues its notification.
        EndOutage { webhook: Arc<str>, number: u64, end: Time },
    }
}

pub(crate) fn decide(
    all: &impl AsRef<State>,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = all.as_ref();
    let find = |name: &Arc<str>| {
        state.webhooks.get(name).ok_or_else(|| Rejection::NotFound(format!("webhook '{name}'")))
    };
    let event = match command {
        Command::ChangeWebhookHosts { allowed, revoked } => {
            let hosts = state.hosts.changed(allowed, revoked).map_err(Rejection::Invalid)?;
            (hosts != state.hosts).then_some(Event::WebhookHostsSet { hosts })
        }
        Command::SetWebhook { webhook, subscription } => {
            check(state, webhook, subscription)?;
            let is_changed = !find(webhook).is_ok_and(|it| it.subscription == *subscription);
            let (webhook, subscription) = (webhook.clone(), subscription.clone());
            is_changed.then_some(Event::WebhookSet { webhook, subscription })
        }
        Command::RemoveWebhook { webhook } => {
            find(webhook)?;
            Some(Event::WebhookRemoved { webhook: webhook.clone() })
        }
        Command::TestWebhook { webhook } => {
            find(webhook)?;
            let summary = format!("This is a test of the webhook {webhook}.").into();
            let notification = Notification { kind: Kind::Test, summary, ..Default::default() };
            Some(state.queue(now, vec![webhook.clone()], notification))
        }
        Command::ConfirmDelivery { webhook, numbers } => {
            let Webhook { pending, failure, .. } = &**find(webhook)?;
            let numbers: Vec<u64> =
                numbers.iter().copied().filter(|it| pending.contains_key(it)).collect();
            let (webhook, has_recovered) =
                (webhook.clone(), pending.is_empty() && failure.is_some());
            (!numbers.is_empty() || has_recovered)
                .then_some(Event::NotificationsDelivered { webhook, numbers })
        }
        Command::DropNotification { webhook, number } => {
            let is_pending = find(webhook)?.pending.contains_key(number);
            is_pending
                .then(|| Event::NotificationDropped { webhook: webhook.clone(), number: *number })
        }
        Command::FailDelivery { webhook, cause } => {
            let cause: Arc<str> = cause.chars().take(CAUSE_CHARS_MAX).collect::<String>().into();
            let known = find(webhook)?;
            let is_new = (!known.pending.is_empty() || known.is_called_periodically())
                && known.failure.as_ref() != Some(&cause);
            is_new.then(|| Event::DeliveryFailed { webhook: webhook.clone(), cause })
        }
        Command::BeginOutage { webhook, outage, members } => {
            let known = find(webhook)?;
            let is_new = known.subscription.selects_outages() && !known.has_any(members);
            return Ok(if is_new {
                state.begin(now, webhook, outage, members)
            } else {
                Vec::new()
            });
        }
        Command::ChangeOutage { webhook, outage, joined, left } => {
            let known = find(webhook)?;
            (known.outages.contains_key(&outage.number) && !known.has_any(joined)).then(|| {
                let (webhook, outage) = (webhook.clone(), Arc::new(outage.clone()));
                Event::OutageChanged { webhook, outage, joined: joined.clone(), left: left.clone() }
            })
        }
        Command::EndOutage { webhook, number, end } => {
            let open = find(webhook)?.outages.get(number);
            return Ok(open.map_or_else(Vec::new, |it| state.end(now, webhook, &it.outage, *end)));
        }
    };
    Ok(Vec::from_iter(event))
}

impl State {
    /// Returns the event that queues a notification, with the next number.
    pub fn queue(&self, now: Time, webhooks: Vec<Arc<str>>, notification: Notification) -> Event {
        let notification = Notification { number: self.latest + 1, at: now, ..notification };
        Event::NotificationQueued { webhooks, notification: Arc::new(notification) }
    }

    fn begin(&self, now: Time, name: &Arc<str>, outage: &Outage, members: &[Member]) -> Vec<Event> {
        let outage = Arc::new(Outage { number: self.latest + 1, ..outage.clone() });
        let notice = self.announce(now, name, &outage);
        let began = Event::OutageBegan { webhook: name.clone(), outage, members: members.to_vec() };
        std::iter::once(began).chain(notice).collect()
    }

    fn end(&self, now: Time, name: &Arc<str>, outage: &Outage, end: Time) -> Vec<Event> {
        let end = Some(now.min(end).max(outage.start));
        let notice = self.announce(now, name, &Arc::new(Outage { end, ..outage.clone() }));
        let ended = Event::OutageEnded { webhook: name.clone(), number: outage.number };
        std::iter::once(ended).chain(notice).collect()
    }

    /// Returns the event that queues the notification of an outage, if the webhook selects its kind.
    fn announce(&self, now: Time, name: &Arc<str>, outage: &Arc<Outage>) -> Option<Event> {
        let notification = outage.notification();
        let is_selected = self.webhooks.get(name)?.subscription.selects(notification.kind);
        is_selected.then(|| self.queue(now, vec![name.clone()], notification))
    }
}

impl Webhook {
    /// Returns whether its receiver gets requests without a notification.
    pub fn is_called_periodically(&self) -> bool {
        match self.subscription.format {
            Format::Heartbeat => true,
            Format::Alertmanager => !self.outages.is_empty(),
            Format::Json | Format::Slack | Format::Ntfy => false,
        }
    }

    fn has_any(&self, members: &[Member]) -> bool {
        let has =
            |it: &Member| self.outages.values().any(|open| open.members.contains_key(&it.key));
        members.iter().any(has)
    }
}

/// Checks the settings that only some formats allow.
fn check_format(subscription: &Subscription) -> Result<(), String> {
    let Subscription { kinds, workloads, format, link, .. } = subscription;
    let [began, ended] = Kind::OF_OUTAGES.map(|kind| kinds.contains(&kind));
    match format {
        Format::Heartbeat if !kinds.is_empty() || !workloads.is_empty() || link.is_some() => {
            Err("a heartbeat reports nothing, so it cannot have kinds, workloads or a link".into())
        }
        Format::Alertmanager if began != ended => {
            Err("Alertmanager needs both outage-began and outage-ended, or neither".into())
        }
        _ => link.as_deref().map_or(Ok(()), check_link),
    }
}

fn check(state: &State, name: &str, subscription: &Subscription) -> Result<(), Rejection> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_.-".contains(it);
    if !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || name.len() > NAME_BYTES_MAX
        || !name.chars().all(is_allowed)
    {
        return Err(Rejection::Invalid(format!(
            "the name of a webhook must be up to {NAME_BYTES_MAX} letters, digits and _.-, \
             and start with a letter or digit"
        )));
    }
    let is_invalid = |it: &Arc<str>| {
        let start = it.strip_suffix('*').unwrap_or(it);
        it.is_empty() || it.len() > WORKLOAD_BYTES_MAX || start.contains('*')
    };
    if subscription.workloads.len() > WORKLOADS_MAX || subscription.workloads.iter().any(is_invalid)
    {
        return Err(Rejection::Invalid(format!(
            "a webhook can name at most {WORKLOADS_MAX} jobs and services, with a * only at the end"
        )));
    }
    check_format(subscription).map_err(Rejection::Invalid)?;
    state.hosts.check_url(&subscription.url).map_err(Rejection::Invalid)?;
    let in_namespace = prefix_of_job(name).map_or(0, |it| state.in_namespace(it).count());
    let is_full =
        state.webhooks.len() >= WEBHOOKS_MAX || in_namespace >= WEBHOOKS_PER_NAMESPACE_MAX;
    if is_full && !state.webhooks.contains_key(name) {
        return Err(Rejection::Conflict(format!(
            "there can be at most {WEBHOOKS_MAX} webhooks, and {WEBHOOKS_PER_NAMESPACE_MAX} in a \
             namespace; remove one"
        )));
    }
    Ok(())
}
