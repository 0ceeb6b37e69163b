//! Validates, bounds and authorizes changes of services and jobs. Every API translates its requests with this crate,
//! so each rule exists once.
//!
//! The modules are layers, lowest first:
//!
//! - [`json`], `error`, [`schema`], `http`: requests, responses and JSON documents.
//! - [`text`]: the values of flags and form fields.
//! - [`permissions`]: who is an administrator, a viewer or an operator.
//! - `task_access`: the tasks and frameworks that a principal's namespaces own.
//! - `context`: the states that a request sees, and what its principal may view.
//! - [`definition`], `restate`: the typed definitions of services and jobs, and those of stored ones.
//! - `rules`, `confinement`: the conditions that a template must meet, and those in a namespace.
//! - [`launchable`]: the values that no agent can launch.
//! - [`autoscale`], [`failover`]: the settings that contradict each other, or the rest of a definition.
//! - [`sharing`]: the instances that may write to a group volume at a time.
//! - `reader`: turns definitions into the scheduler's, within the limits of one request.
//! - `intent`, `membership`, `access`: what a request changes, and its authorization.
//! - [`secrets`], [`images`]: the permissions for secrets, files and pushed images, and the references to them.
//! - [`data`]: the guards on the data in group volumes.
//! - [`slots`]: the guards on the volume and the host name of each replica.
//! - [`references`]: the definitions that name a service of another group.
//! - [`frameworks`]: the tasks and operations of a namespace's frameworks.

#![forbid(unsafe_code)]

mod access;
pub mod autoscale;
mod confinement;
mod context;
pub mod data;
pub mod definition;
mod error;
pub mod failover;
pub mod frameworks;
pub mod harmless;
mod http;
mod identity;
pub mod images;
mod intent;
pub mod json;
pub mod launchable;
mod membership;
mod network;
pub mod permissions;
mod reader;
pub mod references;
mod restate;
mod rules;
pub mod schema;
pub mod secrets;
pub mod sharing;
pub mod slots;
mod task_access;
pub mod text;

pub use access::{
    authorize, authorize_adoption, authorize_any_change, authorize_destruction, is_foreign,
};
pub use container_model::signal;
pub use context::{Context, Counts, NetworkMode, Options, state_name};
pub use error::{Error, FieldError, Report};
pub use http::{Attachment, ReleaseParts, Request, Response, Translation};
pub use intent::{Body, Command, Intent};
pub use reader::{HeldPorts, Reader, Source, StatedOrigin, default_capacities};
pub use task_access::{Relation, TaskAccess, authorize_task};
