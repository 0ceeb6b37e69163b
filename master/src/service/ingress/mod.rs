//! The leader's part of the ingress: it publishes routes, collects the proxies' reports and obtains certificates.

pub(crate) mod certificates;
mod endpoints;
mod orders;
pub(crate) mod overview;
pub(crate) mod renewals;
pub(crate) mod reports;
pub(crate) mod source;
pub(crate) mod store;
