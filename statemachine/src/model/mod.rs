//! The replicated [`State`](state::State), the data that it contains, and the accounting that keeps it consistent.

pub(crate) mod agent;
pub(crate) mod allocation;
pub(crate) mod calls;
pub(crate) mod cluster;
pub(crate) mod constraints;
pub(crate) mod context;
pub(crate) mod effect;
pub(crate) mod framework;
pub(crate) mod inventory;
pub(crate) mod maintenance;
pub(crate) mod offer;
pub(crate) mod operation;
pub(crate) mod quota;
pub(crate) mod settings;
pub(crate) mod state;
pub(crate) mod task;
