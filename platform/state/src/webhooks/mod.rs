//! Webhooks, the hosts that they may call, the notifications that are not delivered yet, and the open outages.

mod decide;
mod events;
mod hosts;
mod model;
mod outages;
#[cfg(test)]
mod tests;

pub use self::decide::Command;
pub(crate) use self::decide::decide;
pub use self::events::Event;
pub use self::hosts::{Hosts, entry_of, origin_of};
pub use self::model::{
    Format, Kind, Notification, NotifiedCondition, PENDING_MAX, State, Subscription, Undelivered,
    Webhook, url_context,
};
pub use self::outages::{Member, OpenOutage, Outage, Severity, plain_name};
