//! The receiver to which agents ship the logs of workloads. The lines themselves never enter the journal.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;
use url::Url;

use crate::{Facts, Rejection};

const URL_BYTES_MAX: usize = 1024;
const OTLP_PATH: &str = "/v1/logs";
const SYSLOG_PORT: u16 = 514;
const SYSLOG_TLS_PORT: u16 = 6514;
const EXPECTED: &str = "expected http[s]://HOST:PORT for OTLP, or syslog+tcp://HOST, syslog+tls://HOST or syslog+udp://HOST";

/// The setting of log shipping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// `None` while it is off.
    pub url: Option<Arc<str>>,
    /// When it was turned on. A corrected URL keeps that, and so receives the backlog.
    pub since: Option<Time>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Sets the receiver, or turns shipping off.
        ConfigureLogShipping { url: Option<Arc<str>> },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The receiver was set, or shipping was turned off.
        LogShippingConfigured { url: Option<Arc<str>> },
    }
}

pub(crate) fn decide(
    state: &impl AsRef<State>,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let Command::ConfigureLogShipping { url } = command;
    let url = url.as_deref().map(complete).transpose();
    let url = url.map_err(|cause| Rejection::Invalid(format!("invalid receiver: {cause}")))?;
    Ok(Vec::from_iter((state.as_ref().url != url).then_some(Event::LogShippingConfigured { url })))
}

/// Validates a URL, and adds its default port or path.
fn complete(text: &str) -> Result<Arc<str>, &'static str> {
    let url =
        Url::parse(text).ok().filter(|url| text.len() <= URL_BYTES_MAX && url.port() != Some(0));
    let mut url = url.ok_or(EXPECTED)?;
    if !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some() {
        return Err(
            "the journal would show a login or a query; let a collector add the credentials",
        );
    }
    let has_path = url.path().len() > 1;
    let port = match url.scheme() {
        "http" | "https" => {
            if !has_path {
                url.set_path(OTLP_PATH);
            }
            return Ok(url.as_str().into());
        }
        "syslog+tcp" | "syslog+udp" if !has_path => SYSLOG_PORT,
        "syslog+tls" if !has_path => SYSLOG_TLS_PORT,
        _ => return Err(EXPECTED),
    };
    let host = url.host_str().ok_or(EXPECTED)?;
    Ok(format!("{}://{host}:{}", url.scheme(), url.port().unwrap_or(port)).into())
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, Event::LogShippingConfigured { url }: &Event) {
        self.since = url.as_ref().map(|_| self.since.unwrap_or(at));
        self.url.clone_from(url);
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        let Self::LogShippingConfigured { url } = self;
        vec![("url", url.as_deref().unwrap_or("off").to_owned())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_completed_or_rejected() {
        for (text, expected) in [
            ("http://a:4318", "http://a:4318/v1/logs"),
            ("https://a/otlp/v1/logs", "https://a/otlp/v1/logs"),
            ("syslog+tls://a/", "syslog+tls://a:6514"),
            ("syslog+udp://[::1]:5", "syslog+udp://[::1]:5"),
        ] {
            assert_eq!(complete(text), Ok(expected.into()));
        }
        for text in ["", "a:514", "syslog+tcp://", "syslog+tcp://a/b", "http://u:p@a", "http://a?k"]
        {
            complete(text).expect_err(text);
        }
    }
}
