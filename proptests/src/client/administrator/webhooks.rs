//! Sets the webhook that receives all notifications.

use platform_state::webhooks::{Command, Format, Kind, Subscription};
use scheduler_core::services;

use crate::cluster::Quorum;
use crate::environment::Environment;

const WEBHOOK: &str = "ops";
const HOST: &str = "hooks.example.org";

fn send(command: Command, quorum: &Quorum, env: &mut Environment) {
    super::send(services::Command::Platform(command.into()), None, quorum, env);
}

/// Sets the webhook unless it exists.
pub fn set_webhook(quorum: &Quorum, env: &mut Environment) {
    if env.oracle.services.state().platform.webhooks.webhooks.is_empty() {
        let url = format!("https://{HOST}/").into();
        let plain = Subscription { url, ..Subscription::default() };
        let kinds = Kind::SELECTABLE.into_iter().filter(|kind| plain.selects(*kind));
        let kinds = kinds.chain(Kind::OF_OUTAGES).collect();
        let subscription = Subscription { kinds, format: Format::Alertmanager, ..plain };
        send(
            Command::ChangeWebhookHosts { allowed: vec![HOST.into()], revoked: Vec::new() },
            quorum,
            env,
        );
        send(Command::SetWebhook { webhook: WEBHOOK.into(), subscription }, quorum, env);
    }
}
