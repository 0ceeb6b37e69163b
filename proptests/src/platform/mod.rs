//! The surroundings of the platform's controllers: an ACME server, a webhook's receiver, proxies and the agents' reports.
//! They outlive all masters and restores, and check what the masters send them.

mod acme;
mod adapters;
mod goals;
mod model;
mod proxies;
mod receiver;

pub(crate) use self::acme::LIFETIME_MS;
pub use self::model::Platform;
