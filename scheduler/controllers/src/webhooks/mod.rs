//! Delivers the queued notifications. One leaves its queue only after the receiver has accepted it, so the next leader
//! sends whatever this one has not confirmed. Heartbeats and repeated alerts are not queued, and write nothing while they succeed.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::webhooks::{
    Command, Hosts, Kind, Notification, Outage, Subscription, Undelivered, Webhook,
};
use statemachine::cluster::FeatureLevel;

use crate::{Controller, Status, planted};

/// The maximum number of requests at a time. Each webhook has at most one.
const REQUESTS_MAX: usize = 64;
/// The deadline of a delivery. The sender's own timeout is shorter.
const TIMEOUT_MS: u64 = 15_000;
/// The pause after a failure, which doubles up to [`PAUSE_MAX_MS`].
const PAUSE_FIRST_MS: u64 = 1000;
const PAUSE_MAX_MS: u64 = 60_000;
/// The longest pause that a receiver can ask for.
const RETRY_AFTER_MS_MAX: u64 = 3_600_000;
/// A rejected notification is tried again after this pause, until it has this age.
const REJECTED_PAUSE_MS: u64 = 600_000;
const REJECTED_AGE_MS_MAX: u64 = 86_400_000;
/// The interval of heartbeats, and of repeated alerts.
const PERIOD_MS: u64 = 60_000;
/// The number of alerts that one request repeats.
const REPEATED_MAX: usize = 1000;
/// The interval of rounds while a restore is incomplete, because its end is not an event.
const RESTORE_INTERVAL_MS: u64 = 1000;
const SUSPENDED: &str =
    "the person who set it has been removed; set it again with a URL that you trust";

type Round<'a> = crate::Round<'a, Delivery, Result<(), Undelivered>>;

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

/// Sends a request.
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
    /// The rejected deliveries by number, each with the uptime of its next attempt. They delay no other.
    rejected: BTreeMap<u64, (Delivery, u64)>,
    pause_ms: u64,
    /// The uptime from which the next delivery may start.
    ready_ms: u64,
    /// The uptime at which the next periodic request is due.
    periodic_ms: u64,
}

impl Controller for Webhooks {
    type Reports = Reports;
    type Order = Delivery;
    type Outcome = Result<(), Undelivered>;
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
            queue.drop_obsolete(round, name, webhook);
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
    /// Drops the rejected notifications that are old, and those that announce an outage which is over.
    fn drop_obsolete(&mut self, round: &mut Round<'_>, name: &Arc<str>, webhook: &Webhook) {
        self.rejected.retain(|number, _| webhook.pending.contains_key(number));
        if round.view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
            return;
        }
        for own in self.rejected.keys().filter_map(|number| webhook.pending.get(number)) {
            let is_over =
                own.kind == Kind::OutageBegan && !webhook.outages.contains_key(&own.number);
            if is_over || round.is_due(own.at.after_ms(REJECTED_AGE_MS_MAX)) {
                round.commit(Command::DropNotification {
                    webhook: name.clone(),
                    number: own.number,
                });
            }
        }
    }

    /// Chooses the next delivery. After a failure it takes the following notification, in case that one has caused it.
    /// Changed settings end all pauses.
    fn choose(
        &self,
        round: &mut Round<'_>,
        name: &Arc<str>,
        webhook: &Webhook,
    ) -> Option<Delivery> {
        let (hosts, failed) = (&round.state.platform.webhooks.hosts, self.failed.as_ref());
        let is_unchanged =
            |it: &Delivery| it.hosts == *hosts && it.subscription == webhook.subscription;
        if failed.is_some_and(is_unchanged) && !round.has_uptime(self.ready_ms) {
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
        let all = later.chain(pending).map(|(_, it)| it).filter(may_send);
        let mut retries = self.rejected.iter().filter(|(_, (delivery, ready_ms))| {
            !is_unchanged(delivery) || round.has_uptime(*ready_ms)
        });
        let next = { all }.find(|it| !self.rejected.contains_key(&it.number));
        let next = next.or_else(|| pending.get(retries.next()?.0));
        let announced = webhook.outages.iter().filter(|(number, _)| !pending.contains_key(*number));
        let outages: Vec<_> =
            announced.take(REPEATED_MAX).map(|(_, it)| it.outage.clone()).collect();
        // Notifications and periodic requests take turns while they fail.
        let has_turn = next.is_none() || matches!(after, Some(Some(_))) && !outages.is_empty();
        let is_periodic = webhook.is_called_periodically()
            && has_turn
            && (round.has_uptime(self.periodic_ms)
                || pending.is_empty() && webhook.failure.is_some());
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

    fn pause(&mut self, round: &Round<'_>, failed: Delivery, asked_ms: u64) {
        self.failed = Some(failed);
        self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_FIRST_MS, PAUSE_MAX_MS);
        self.ready_ms = round.uptime_ms + self.pause_ms.max(asked_ms.min(RETRY_AFTER_MS_MAX));
    }

    /// Keeps the current delivery running, and commits its outcome.
    fn deliver(&mut self, round: &mut Round<'_>, stored: &Webhook) -> Option<Notice> {
        let delivery = self.running.as_ref()?;
        let (webhook, number) = (delivery.webhook.clone(), delivery.number());
        let status = if delivery.subscription.is_suspended {
            Status::Done(Err(SUSPENDED.to_owned().into()))
        } else {
            round.order(&*webhook, TIMEOUT_MS, || delivery.clone())
        };
        let outcome = match status {
            Status::Running if planted("DeliveryConfirmedEarly") => Ok(()),
            Status::Running => return None,
            Status::Done(outcome) => outcome,
            Status::TimedOut => Err(format!("no response within {} s", TIMEOUT_MS / 1000).into()),
        };
        let Err(failure) = outcome else {
            if number.is_some() || stored.failure.is_some() && stored.pending.is_empty() {
                round.commit(Command::ConfirmDelivery { webhook, numbers: Vec::from_iter(number) });
            }
            let periodic_ms = number.map_or(round.uptime_ms + PERIOD_MS, |_| self.periodic_ms);
            let rejected = std::mem::take(&mut self.rejected);
            *self = Self { ready_ms: round.uptime_ms, periodic_ms, rejected, ..Self::default() };
            return None;
        };
        let delivery = self.running.take()?;
        let cause = match (failure, number) {
            (Undelivered::Rejected(cause), Some(number)) => {
                self.rejected.insert(number, (delivery, round.uptime_ms + REJECTED_PAUSE_MS));
                (self.failed, self.pause_ms) = (None, 0);
                round.wake_in(0);
                cause
            }
            (Undelivered::Rejected(cause), None) => {
                self.pause(round, delivery, 0);
                cause
            }
            (Undelivered::Unavailable { cause, retry_after_ms }, _) => {
                self.pause(round, delivery, retry_after_ms);
                cause
            }
        };
        (stored.failure.as_deref() != Some(cause.as_str())).then(|| {
            round.commit(Command::FailDelivery { webhook: webhook.clone(), cause: cause.clone() });
            Notice { webhook, cause }
        })
    }
}
