//! A library for the schedulers of Mesolith frameworks. Implement [`Scheduler`], and pass it to [`run`].
//!
//! The hidden modules serve `libmesos.so`, `mesolith execute` and the benchmarks, and can change in any release. The
//! layers are, lowest first:
//!
//! | module | purpose |
//! |---|---|
//! | `env` | environment variables, and settings that a file can hold |
//! | `transport` | HTTP, TLS, event streams and ordered delivery of calls, for schedulers and executors |
//! | `config` | the masters, the CA and the credential |
//! | `calls`, `resources` | build calls, and select resources from offers |
//! | `session` | finds the leader, and keeps a framework subscribed |
//! | `driver` | runs a session in the background |
//! | `scheduler` | acknowledgements, reconciliation and the callbacks |
#![forbid(unsafe_code)]
#![expect(missing_debug_implementations, reason = "hidden types hold credentials and connections")]

#[doc(hidden)]
pub mod calls;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod driver;
#[doc(hidden)]
pub mod env;
#[doc(hidden)]
pub mod resources;
mod scheduler;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod transport;

pub use anyhow::Result;
pub use config::Config;
pub use driver::Driver;
pub use protocol::v1;
pub use resources::take;
pub use scheduler::{Scheduler, framework, run};
