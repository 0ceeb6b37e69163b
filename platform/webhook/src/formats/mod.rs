//! The requests of each format. A cause can contain whatever a task has written, so every format keeps it from being interpreted.

mod alertmanager;
mod chat;
mod json;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use platform_state::webhooks::{Format, Notification, Outage, Subscription};
use statemachine::Time;
use url::Url;

use crate::Request;

/// The last millisecond of the year 9999, the limit of RFC 3339.
const LAST_MS: u64 = 253_402_300_799_999;

/// Renders the requests of one webhook.
#[derive(Clone, Copy, Debug)]
pub struct Renderer<'a> {
    pub webhook: &'a str,
    pub subscription: &'a Subscription,
    /// The URL of the leader's web UI, for a webhook without a link of its own.
    pub leader_url: &'a str,
    /// The date, from which alerts expire.
    pub now: Time,
}

impl Renderer<'_> {
    /// Renders a notification. A heartbeat has only tests, which are like its other requests.
    pub fn notification(&self, notification: &Notification) -> Request {
        match self.subscription.format {
            Format::Json => self.post(&json::body(self, notification)),
            Format::Slack => self.post(&chat::slack(self, notification)),
            Format::Ntfy => chat::ntfy(self, notification),
            Format::Alertmanager => alertmanager::notification(self, notification),
            Format::Heartbeat => self.periodic(&[]),
        }
    }

    /// Renders a heartbeat, or repeats the alerts of open outages.
    pub fn periodic(&self, outages: &[Arc<Outage>]) -> Request {
        if self.subscription.format == Format::Alertmanager {
            return alertmanager::outages(self, outages);
        }
        Request { url: self.subscription.url.to_string(), headers: Vec::new(), body: None }
    }

    fn post(&self, body: &serde_json::Value) -> Request {
        Request::json(self.subscription.url.to_string(), body.to_string())
    }

    /// Returns the page of a job or a service. That of an empty name lists the cluster's problems.
    fn link(&self, workload: &str) -> String {
        let base = self.subscription.link.as_deref().unwrap_or(self.leader_url);
        let Ok(url) = Url::parse(base) else { return String::new() };
        let encode = |name: &str| url::form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let page = match workload.strip_prefix('/') {
            Some(id) => {
                format!("services/{}", id.split('/').map(encode).collect::<Vec<String>>().join("/"))
            }
            None if workload.is_empty() => String::new(),
            None => format!("jobs/{}", encode(workload)),
        };
        // Slack ends a link's target at this character.
        format!("{url}#/{page}").replace('|', "%7C")
    }

    /// Returns the page of a notification. The owner of a volume or certificate can be a group, which has none.
    fn link_of(&self, notification: &Notification) -> String {
        let is_owner = notification.kind == platform_state::webhooks::Kind::BackupFailed
            || notification.condition.as_ref().is_some_and(|it| it.object != notification.workload);
        self.link(if is_owner { "" } else { &notification.workload })
    }
}

/// Identifies a notification or an outage. A restore from a backup uses the numbers again.
fn id(at: Time, number: u64) -> String {
    format!("{}-{number}", at.0)
}

fn timestamp(time: Time) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the cause of an outage, and those of its other problems, as lines without control characters.
fn causes(outage: &Outage) -> Vec<String> {
    let others = outage.problems.iter().filter(|problem| {
        problem.object != outage.object || !outage.cause.starts_with(&*problem.cause)
    });
    let others = others.map(|it| line(&format!("{} ({}): {}", it.object, it.code, it.cause)));
    let omitted = (outage.omitted > 0).then(|| format!("and {} more", outage.omitted));
    std::iter::once(line(&outage.cause)).chain(others).chain(omitted).collect()
}

/// Replaces line breaks, other control characters, and those that reverse the direction of text.
fn line(text: &str) -> String {
    let is_directional = |it: char| matches!(it, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.replace(|it: char| it.is_control() || is_directional(it), " ")
}
