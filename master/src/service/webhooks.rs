//! Sends the notifications that the webhook controller orders.

use std::sync::Arc;

use controllers::Adapter;
use controllers::webhooks::{Delivery, Message, Notice, Reports, Webhooks};
use futures::future::BoxFuture;
use platform_state::webhooks::{Subscription, Undelivered, url_context};
use scheduler_core::{State, View};
use tokio::sync::Mutex;
use webhook::{Renderer, Sender};

use super::backups::recovery;
use super::master::Master;

/// The sender, with the term in which it has read the host's CAs.
type SharedSender = Mutex<Option<(u64, Arc<Sender>)>>;

/// The adapter of [`Webhooks`].
pub(crate) struct WebhookAdapter {
    master: Arc<Master>,
    sender: Arc<SharedSender>,
}

impl WebhookAdapter {
    pub(crate) fn new(master: Arc<Master>) -> Self {
        Self { master, sender: Arc::default() }
    }

    /// Returns the subscription of a delivery with its whole URL.
    fn open(&self, delivery: &Delivery) -> Result<Subscription, String> {
        let mut subscription = delivery.subscription.clone();
        if let Some(sealed) = subscription.sealed_url.take() {
            let url = self.master.keyring.open(&url_context(&delivery.webhook), &sealed);
            let url = url.map_err(|error| format!("cannot decrypt the URL: {error}"))?;
            subscription.url = String::from_utf8_lossy(&url).into();
        }
        Ok(subscription)
    }
}

impl Adapter<Webhooks> for WebhookAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.platform.webhooks.webhooks.is_empty()
    }

    fn reports(&self, _: &State, _: View<'_>) -> Reports {
        Reports { is_rehearsal: recovery::is_rehearsal(&self.master) }
    }

    fn perform(
        &self,
        term: u64,
        delivery: Delivery,
    ) -> BoxFuture<'static, Result<(), Undelivered>> {
        let shared = self.sender.clone();
        let (leader_url, now) = (self.master.public_url(), self.master.calendar_time());
        let opened = self.open(&delivery);
        Box::pin(async move {
            let (Delivery { webhook, hosts, message, .. }, subscription) = (&delivery, &opened?);
            let renderer = Renderer { webhook, subscription, leader_url: &leader_url, now };
            let request = match message {
                Message::Notification(notification) => renderer.notification(notification),
                Message::Periodic(outages) => renderer.periodic(outages),
            };
            sender(&shared, term).await?.send(hosts, &request).await
        })
    }

    fn publish(&self, _: u64, notices: Vec<Notice>) {
        for Notice { webhook, cause } in notices {
            tracing::warn!(%webhook, cause, "cannot deliver a notification");
        }
    }
}

async fn sender(shared: &SharedSender, term: u64) -> Result<Arc<Sender>, String> {
    let mut shared = shared.lock().await;
    if let Some((_, sender)) = shared.as_ref().filter(|(loaded_in, _)| *loaded_in == term) {
        return Ok(sender.clone());
    }
    let loaded = tokio::task::spawn_blocking(Sender::load).await;
    let sender = Arc::new(loaded.map_err(|error| format!("cannot load the trusted CAs: {error}"))?);
    *shared = Some((term, sender.clone()));
    Ok(sender)
}
