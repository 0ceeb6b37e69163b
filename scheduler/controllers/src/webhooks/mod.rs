//! Delivers the queued notifications. One leaves its queue only after the receiver has accepted it, so the next leader
//! sends whatever this one has not confirmed. Heartbeats and repeated alerts are not queued, and write nothing while they succeed.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::webhooks::{Command, Hosts, Notification, Outage, Subscription, Webhook};

use crate::{Controller, Status, planted};

/// The maximum number of requests at a time. Each webhook has at most one.
const REQUESTS_MAX: usize = 64;
/// The deadline of a delivery. The sender's own timeout is shorter.
const TIMEOUT_MS: u64 = 15_000;
/// The pause after a failure, which doubles up to [`PAUSE_MAX_MS`].
const PAUSE_FIRST_MS: u64 = 1000;
const PAUSE_MAX_MS: u64 = 60_000;
/// The interval of heartbeats, and of repeated alerts.
const PERIOD_MS: u64 = 60_000;
/// The number of alerts that one request repeats.
const REPEATED_MAX: usize = 1000;
/// The interval of rounds while a restore is incomplete, because its end is not an event.
const RESTORE_INTERVAL_MS: u64 = 1000;

type Round<'a> = crate::Round<'a, Delivery, Result<(), String>>;

/// The controller.
#[derive(Debug, Default)]
pub struct Webhooks {
    /// The webhooks that have pending notifications, or are called periodically.
    queues: BTreeMap<Arc<str>, Queue>,
}

/// What the controller needs besides the state.
#[derive(Debug, Default)]
pub struct Reports {
    /// Whether this cluster is a trial restore of another, or may turn out to be one when its restore is complete.
    pub is_rehearsal: bool,
}

/// Sends a request. Its outcome has the text of a failure.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub webhook: Arc<str>,
    pub subscription: Subscription,
    /// The hosts that it may call.
    pub hosts: Hosts,
    pub message: Message,
}

/// The content of a request.
#[derive(Clone, Debug)]
pub enum Message {
    Notification(Arc<Notification>),
    /// A heartbeat, or the open outages, which Alertmanager forgets when it restarts.
    Periodic(Vec<Arc<Outage>>),
}

impl Delivery {
    /// Returns the number of its notification.
    fn number(&self) -> Option<u64> {
        match &self.message {
            Message::Notification(notification) => Some(notification.number),
            Message::Periodic(_) => None,
        }
    }
}

/// A new cause of failed deliveries, for the master's log.
#[derive(Debug)]
pub struct Notice {
    pub webhook: Arc<str>,
    pub cause: String,
}

#[derive(Debug, Default)]
struct Queue {
    running: Option<Delivery>,
    /// The latest delivery, if it has failed.
    failed: Option<Delivery>,
    pause_ms: u64,
    /// The uptime from which the next delivery may start.
    ready_ms: u64,
    /// The uptime at which the next periodic request is due.
    periodic_ms: u64,
}

impl Controller for Webhooks {
    type Reports = Reports;
    type Order = Delivery;
    type Outcome = Result<(), String>;
    type Output = Vec<Notice>;
    const NAME: &str = "webhooks";

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) -> Vec<Notice> {
        let platform = &round.state.platform;
        let mut earlier = std::mem::take(&mut self.queues);
        if reports.is_rehearsal {
            if !platform.backups.is_rehearsal() {
                round.wake_in(RESTORE_INTERVAL_MS);
            }
            return Vec::new();
        }
        let mut all = Vec::new();
        let webhooks = platform.webhooks.webhooks.iter();
        for (name, webhook) in
            webhooks.filter(|(_, it)| !it.pending.is_empty() || it.is_called_periodically())
        {
            let new = || Queue { ready_ms: round.uptime_ms, ..Queue::default() };
            all.push((name, webhook, earlier.remove(name).unwrap_or_else(new)));
        }
        // Free slots go to the webhooks that have waited longest.
        all.sort_unstable_by_key(|(name, _, queue)| {
            (queue.running.is_none(), queue.ready_ms, *name)
        });
        let (mut requests, mut notices) = (0, Vec::new());
        for (name, webhook, mut queue) in all {
            if queue.running.is_none() && requests < REQUESTS_MAX {
                queue.running = queue.choose(round, name, webhook);
            }
            requests += usize::from(queue.running.is_some());
            notices.extend(queue.deliver(round, webhook));
            self.queues.insert(name.clone(), queue);
        }
        notices
    }
}

impl Queue {
    /// Chooses the next delivery. After a failure it takes the following notification, so that one which the receiver
    /// always rejects does not block the others. Changed settings end the pause.
    fn choose(
        &self,
        round: &mut Round<'_>,
        name: &Arc<str>,
        webhook: &Webhook,
    ) -> Option<Delivery> {
        let (hosts, failed) = (&round.state.platform.webhooks.hosts, self.failed.as_ref());
        let is_unchanged = failed.is_some_and(|failed| {
            failed.hosts == *hosts && failed.subscription == webhook.subscription
        });
        if is_unchanged && !round.has_uptime(self.ready_ms) {
            return None;
        }
        let (pending, after) = (&webhook.pending, failed.map(Delivery::number));
        // The end of an outage never overtakes its begin.
        let may_send = |it: &&Arc<Notification>| {
            it.outage
                .as_ref()
                .is_none_or(|own| own.end.is_none() || !pending.contains_key(&own.number))
        };
        let later = pending.range(after.flatten().map_or(0, |number| number + 1)..);
        let next = later.chain(pending).map(|(_, it)| it).find(may_send);
        let announced = webhook.outages.iter().filter(|(number, _)| !pending.contains_key(*number));
        let outages: Vec<_> =
            announced.take(REPEATED_MAX).map(|(_, it)| it.outage.clone()).collect();
        // Notifications and periodic requests take turns while they fail.
        let has_turn = next.is_none() || matches!(after, Some(Some(_))) && !outages.is_empty();
        let is_periodic = webhook.is_called_periodically()
            && has_turn
            && (round.has_uptime(self.periodic_ms) || next.is_none() && webhook.failure.is_some());
        let message = if is_periodic {
            Message::Periodic(outages)
        } else {
            Message::Notification(next?.clone())
        };
        Some(Delivery {
            webhook: name.clone(),
            subscription: webhook.subscription.clone(),
            hosts: hosts.clone(),
            message,
        })
    }

    /// Keeps the current delivery running, and commits its outcome.
    fn deliver(&mut self, round: &mut Round<'_>, stored: &Webhook) -> Option<Notice> {
        let delivery = self.running.as_ref()?;
        let (webhook, number) = (delivery.webhook.clone(), delivery.number());
        let outcome = match round.order(&*webhook, TIMEOUT_MS, || delivery.clone()) {
            Status::Running if planted("DeliveryConfirmedEarly") => Ok(()),
            Status::Running => return None,
            Status::Done(outcome) => outcome,
            Status::TimedOut => Err(format!("no response within {} s", TIMEOUT_MS / 1000)),
        };
        let Err(cause) = outcome else {
            if number.is_some() || stored.failure.is_some() && stored.pending.is_empty() {
                round.commit(Command::ConfirmDelivery { webhook, numbers: Vec::from_iter(number) });
            }
            let periodic_ms = number.map_or(round.uptime_ms + PERIOD_MS, |_| self.periodic_ms);
            *self = Self { ready_ms: round.uptime_ms, periodic_ms, ..Self::default() };
            return None;
        };
        self.failed = self.running.take();
        self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_FIRST_MS, PAUSE_MAX_MS);
        self.ready_ms = round.uptime_ms + self.pause_ms;
        (stored.failure.as_deref() != Some(cause.as_str())).then(|| {
            round.commit(Command::FailDelivery { webhook: webhook.clone(), cause: cause.clone() });
            Notice { webhook, cause }
        })
    }
}
