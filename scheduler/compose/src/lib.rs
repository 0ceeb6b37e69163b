//! Loads Compose files as Docker Compose does, and translates them to the definitions of the typed API.
//!
//! The modules are layers, lowest first:
//!
//! - `limits`: what a project may expand to.
//! - `node`: values that know their file, line and key.
//! - [`yaml`]: reads them. The other definitions that the CLI reads use it too.
//! - `redact`: hides the values of a file from a viewer.
//! - `syntax`: variables, environment files, commands and units.
//! - `model`: the table of keys, and the passes that it drives.
//! - `load`: finds, merges and checks the files of a project.
//! - `translate`: turns a project into services and jobs.

#![forbid(unsafe_code)]

mod limits;
mod load;
mod model;
mod node;
mod redact;
mod syntax;
mod translate;
pub mod yaml;

pub use container_model::AWAITS_CLIENT;
pub use load::{Bundle, Input, Options, Project};
pub use node::{Diagnostic, Node, Place, Value, plain_scalar};
pub use redact::redact;
pub use translate::{
    Application, Build, Definition, Existing, Home, Kind, Names, OneOff, Pulling, Secret, Source,
    Target, Upload, Workload, volume_name,
};
