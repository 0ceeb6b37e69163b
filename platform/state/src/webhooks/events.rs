//! The events of webhooks, and how they change the state.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::hosts::{Hosts, origin_of};
use super::model::{Notification, PENDING_MAX, State, Subscription, Webhook};
use super::outages::{Member, OpenOutage, Outage};
use crate::Facts;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// An administrator changed the hosts that webhooks may call.
        WebhookHostsSet { hosts: Hosts },
        /// A webhook was created or changed. It keeps its queue.
        WebhookSet { webhook: Arc<str>, subscription: Subscription },
        /// A webhook was removed with its queue.
        WebhookRemoved { webhook: Arc<str> },
        /// A notification waits for its delivery to these webhooks.
        NotificationQueued { webhooks: Vec<Arc<str>>, notification: Arc<Notification> },
        /// A webhook's receiver has accepted notifications.
        NotificationsDelivered { webhook: Arc<str>, numbers: Vec<u64> },
        /// A delivery failed for a new cause. It is retried.
        DeliveryFailed { webhook: Arc<str>, cause: Arc<str> },
        /// Problems have become an outage for a webhook.
        OutageBegan { webhook: Arc<str>, outage: Arc<Outage>, members: Vec<Member> },
        /// Problems have joined an outage, or are over.
        OutageChanged { webhook: Arc<str>, outage: Arc<Outage>, joined: Vec<Member>, left: Vec<Arc<str>> },
        /// The last problem of an outage is over.
        OutageEnded { webhook: Arc<str>, number: u64 },
        /// A receiver has kept rejecting a notification. It needs feature level 8.
        NotificationDropped { webhook: Arc<str>, number: u64 },
    }
}

impl State {
    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        match event {
            Event::WebhookHostsSet { hosts } => self.hosts = hosts.clone(),
            Event::WebhookSet { webhook, subscription } => {
                let new = || Webhook {
                    subscription: Subscription::default(),
                    pending: OrdMap::new(),
                    delivered: 0,
                    dropped: 0,
                    failure: None,
                    outages: OrdMap::new(),
                };
                let webhook = self.webhooks.entry(webhook.clone()).or_insert_with(|| new().into());
                let webhook = Arc::make_mut(webhook);
                (webhook.subscription, webhook.failure) = (subscription.clone(), None);
                if !subscription.selects_outages() {
                    webhook.outages.clear();
                }
            }
            Event::WebhookRemoved { webhook } => drop(self.webhooks.remove(webhook)),
            Event::NotificationQueued { webhooks, notification } => {
                self.latest = notification.number;
                for name in webhooks {
                    self.change(name, |it| it.enqueue(notification));
                }
            }
            Event::NotificationsDelivered { webhook, numbers } => self.change(webhook, |it| {
                for number in numbers {
                    it.delivered += u64::from(it.pending.remove(number).is_some());
                }
                if it.pending.is_empty() {
                    it.failure = None;
                }
            }),
            Event::NotificationDropped { webhook, number } => self.change(webhook, |it| {
                it.dropped += u64::from(it.pending.remove(number).is_some());
                if it.pending.is_empty() {
                    it.failure = None;
                }
            }),
            Event::DeliveryFailed { webhook, cause } => {
                self.change(webhook, |it| it.failure = Some(cause.clone()));
            }
            Event::OutageBegan { webhook, outage, members } => {
                self.latest = outage.number;
                self.change(webhook, |it| it.set_outage(outage, members, &[]));
            }
            Event::OutageChanged { webhook, outage, joined, left } => {
                self.change(webhook, |it| it.set_outage(outage, joined, left));
            }
            Event::OutageEnded { webhook, number } => {
                self.change(webhook, |it| drop(it.outages.remove(number)));
            }
        }
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut Webhook)) {
        if let Some(webhook) = self.webhooks.get_mut(name) {
            change(Arc::make_mut(webhook));
        }
    }
}

impl Webhook {
    fn set_outage(&mut self, outage: &Arc<Outage>, joined: &[Member], left: &[Arc<str>]) {
        let mut members = self.outages.remove(&outage.number).map_or_default(|open| open.members);
        members.extend(joined.iter().map(|member| (member.key.clone(), member.clone())));
        for key in left {
            members.remove(key);
        }
        self.outages.insert(outage.number, OpenOutage { outage: outage.clone(), members });
    }

    fn enqueue(&mut self, notification: &Arc<Notification>) {
        self.pending.insert(notification.number, notification.clone());
        if self.pending.len() > PENDING_MAX
            && let Some(oldest) = self.pending.get_min().map(|(number, _)| *number)
        {
            self.pending.remove(&oldest);
            self.dropped += 1;
        }
    }
}

impl Event {
    /// The path of a URL is left out, because it is often the receiver's secret.
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::WebhookHostsSet { hosts } => {
                vec![("hosts", hosts.iter().collect::<Vec<_>>().join(","))]
            }
            Self::WebhookSet { webhook, subscription } => {
                vec![("webhook", webhook.to_string()), ("address", origin_of(&subscription.url))]
            }
            Self::WebhookRemoved { webhook } => vec![("webhook", webhook.to_string())],
            Self::NotificationQueued { webhooks, notification } => vec![
                ("webhooks", webhooks.join(",")),
                ("notifications", notification.number.to_string()),
                ("message", notification.summary.to_string()),
            ],
            Self::NotificationsDelivered { webhook, numbers } => {
                let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
                vec![("webhook", webhook.to_string()), ("notifications", numbers.join(","))]
            }
            Self::NotificationDropped { webhook, number } => {
                vec![("webhook", webhook.to_string()), ("notifications", number.to_string())]
            }
            Self::DeliveryFailed { webhook, cause } => {
                vec![("webhook", webhook.to_string()), ("message", cause.to_string())]
            }
            Self::OutageBegan { webhook, outage, .. }
            | Self::OutageChanged { webhook, outage, .. } => vec![
                ("webhook", webhook.to_string()),
                ("outage", outage.number.to_string()),
                ("message", outage.summary()),
            ],
            Self::OutageEnded { webhook, number } => {
                vec![("webhook", webhook.to_string()), ("outage", number.to_string())]
            }
        }
    }
}
