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
    /// The name of the secret with the headers that authenticate to the receiver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers_secret: Option<Arc<str>>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Sets the receiver, or turns shipping off.
        ConfigureLogShipping { url: Option<Arc<str>>, headers_secret: Option<Arc<str>> },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The receiver was set, or shipping was turned off.
        LogShippingConfigured {
            url: Option<Arc<str>>,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            headers_secret: Option<Arc<str>>,
        },
    }
}

pub(crate) fn decide(
    state: &impl AsRef<State>,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let Command::ConfigureLogShipping { url, headers_secret } = command;
    let url = url.as_deref().map(complete).transpose();
    let url = url.map_err(|cause| Rejection::Invalid(format!("invalid receiver: {cause}")))?;
    if headers_secret.is_some() && !url.as_ref().is_some_and(|url| url.starts_with("http")) {
        return Err(Rejection::Invalid(
            "syslog has no headers; use the receiver's URL for OTLP".into(),
        ));
    }
    let (current, headers_secret) = (state.as_ref(), headers_secret.clone());
    let is_changed = current.url != url || current.headers_secret != headers_secret;
    Ok(Vec::from_iter(is_changed.then_some(Event::LogShippingConfigured { url, headers_secret })))
}

/// Validates a URL, and adds its default port or path.
fn complete(text: &str) -> Result<Arc<str>, &'static str> {
    let url =
        Url::parse(text).ok().filter(|url| text.len() <= URL_BYTES_MAX && url.port() != Some(0));
    let mut url = url.ok_or(EXPECTED)?;
    if !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some() {
        return Err(
            "the journal would show a login or a query; pass credentials with --headers-secret",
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
    pub(crate) fn apply(
        &mut self,
        at: Time,
        Event::LogShippingConfigured { url, headers_secret }: &Event,
    ) {
        self.since = url.as_ref().map(|_| self.since.unwrap_or(at));
        self.url.clone_from(url);
        self.headers_secret.clone_from(headers_secret);
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        let Self::LogShippingConfigured { url, headers_secret } = self;
        let mut facts = vec![("url", url.as_deref().unwrap_or("off").to_owned())];
        facts.extend(headers_secret.as_ref().map(|name| ("headers_secret", name.to_string())));
        facts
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
