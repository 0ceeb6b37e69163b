//! Host names, their certificates, and the settings of the ingress.

mod decide;
mod events;
mod model;
pub mod names;
#[cfg(test)]
mod tests;

pub(crate) use decide::decide;
pub use decide::{
    CHAIN_BYTES_MAX, Command, HOSTS_MAX, RETRY_FIRST_MS, RETRY_MAX_MS, SETTINGS_ITEMS_MAX,
};
pub use events::Event;
pub use model::{
    ACCOUNT_CONTEXT, AUTHORITY_CONTEXT, Acme, Authority, Certificate, Challenge, EXTERNAL_CONTEXT,
    ExternalAccount, Failure, Host, Issuer, Order, Settings, State, key_context,
};
