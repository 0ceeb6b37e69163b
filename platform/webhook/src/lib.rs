//! Sends a notification to a webhook. The queue and the allowed hosts are in [`platform_state::webhooks`].
#![forbid(unsafe_code)]

mod payload;
mod sender;

pub use payload::payload;
pub use sender::Sender;
