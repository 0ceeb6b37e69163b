//! Files on disk: the tail, closed segments, snapshots and the member identity.

pub(crate) mod archive;
pub(crate) mod clock_anchor;
pub(crate) mod corruption;
pub(crate) mod envelope;
pub(crate) mod history;
pub(crate) mod identity;
pub(crate) mod lineage;
pub(crate) mod reversion;
pub(crate) mod snapshot;
pub(crate) mod space;
pub(crate) mod store;
