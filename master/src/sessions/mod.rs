//! Per-client state: open streams, their send queues, and response rendering.

pub(crate) mod confirmed;
pub(crate) mod liveness;
pub(crate) mod outbox;
pub(crate) mod pacer;
pub(crate) mod rejection_log;
pub(crate) mod render_pool;
pub(crate) mod streams;
pub(crate) mod token;

pub(crate) use protocol_server::budget;
