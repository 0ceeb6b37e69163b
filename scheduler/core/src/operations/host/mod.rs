//! What drains and retirements check before anything leaves a host.

pub(super) mod data;
pub(super) mod images;
pub(super) mod inspection;
