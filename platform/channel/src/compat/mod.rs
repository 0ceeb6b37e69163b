//! Translates the channel's messages to and from the forms of releases up to 0.4.0. No other code knows those forms.
//!
//! The JSON bodies are the serde forms of the features' types, which the tests compare with samples of 0.4.0. A later
//! message has no such form, and is not sent to an older peer.

pub(crate) mod feed;
pub(crate) mod session;

fn json<T: serde::Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

fn parse<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes).ok()
}
