//! Deprecated re-exports of public items that moved to the crates under `agent/`. New code imports them from there.

pub use agent_config::isolation::{ContainerizerKind, IsolationFlags, Isolators, LauncherKind};
pub use agent_config::oversubscription::{ControllerKind, EstimatorKind, OversubscriptionFlags};
pub use agent_containers::isolators::registry::IsolationError;
