//! Sets a webhook, and stands in for the leader's deliveries to it. A confirmation is lost with its leader.

use platform_state::webhooks::{Command, Subscription};
use scheduler_core::{State, services};

use crate::cluster::Quorum;
use crate::environment::Environment;

const WEBHOOK: &str = "ops";
const HOST: &str = "hooks.example.org";
/// The receiver is down for the first half of each such period, until the faults end.
const OUTAGE_PERIOD_MS: u64 = 8_000;

fn send(command: Command, quorum: &Quorum, env: &mut Environment) {
    super::send(services::Command::Platform(command.into()), None, quorum, env);
}

/// Sets the webhook unless it exists.
pub fn set_webhook(quorum: &Quorum, env: &mut Environment) {
    if env.oracle.services.state().platform.webhooks.webhooks.is_empty() {
        let url = format!("https://{HOST}/").into();
        let subscription = Subscription { url, ..Subscription::default() };
        send(
            Command::ChangeWebhookHosts { allowed: vec![HOST.into()], revoked: Vec::new() },
            quorum,
            env,
        );
        send(Command::SetWebhook { webhook: WEBHOOK.into(), subscription }, quorum, env);
    }
}

/// Sends the committed notifications, and confirms them unless the receiver is down.
pub fn deliver(quorum: &Quorum, env: &mut Environment) {
    let known = env.oracle.services.state().platform.webhooks.webhooks.get(WEBHOOK).cloned();
    let Some(known) = known.filter(|it| !it.pending.is_empty() && quorum.leader().is_some()) else {
        return;
    };
    let webhook = WEBHOOK.into();
    if env.healed || env.now % OUTAGE_PERIOD_MS >= OUTAGE_PERIOD_MS / 2 {
        for notification in known.pending.values() {
            env.oracle.services.notified(notification.at, notification.number);
        }
        send(
            Command::ConfirmDelivery { webhook, numbers: known.pending.keys().copied().collect() },
            quorum,
            env,
        );
    } else if known.failure.is_none() {
        send(Command::FailDelivery { webhook, cause: "the receiver is down".into() }, quorum, env);
    }
}

/// Describes a notification that is not delivered.
pub fn undelivered(state: &State) -> Option<String> {
    let pending =
        state.platform.webhooks.webhooks.values().find_map(|it| it.pending.values().next());
    pending.map(|it| format!("{it:?} is not delivered"))
}
