//! Renders a notification in a webhook's format, and sends it. The queue and the allowed hosts are in [`platform_state::webhooks`].
#![forbid(unsafe_code)]

mod formats;
mod sender;

pub use formats::Renderer;
pub use sender::{Request, Sender};
