//! Plain data types shared by all layers of the agent. No I/O, clock or randomness.

pub mod allocation;
pub mod check;
pub mod container_id;
pub mod environment;
pub mod error_text;
pub mod exit;
pub mod image_check;
pub mod keys;
pub mod launch;
pub mod layout;
pub mod sandbox_layout;
pub mod stop_timeout;
pub mod tokens;
pub mod totals;
pub mod volume;
