//! Commands that subscribe, update and remove frameworks.

mod by_name;
pub(crate) mod disconnect;
pub(crate) mod remove;
pub(crate) mod revive;
pub(crate) mod stop;
pub(crate) mod subscribe;
pub(crate) mod suppress;
pub(crate) mod tenancy;
pub(crate) mod update;
