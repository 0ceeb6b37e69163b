//! Webhooks, the hosts that they may call, and the notifications that are not delivered yet.

mod decide;
mod events;
mod hosts;
mod model;
#[cfg(test)]
mod tests;

pub use self::decide::Command;
pub(crate) use self::decide::decide;
pub use self::events::Event;
pub use self::hosts::{Hosts, origin_of};
pub use self::model::{
    Kind, Notification, NotifiedCondition, PENDING_MAX, State, Subscription, Webhook,
};
