//! Loads Compose files as Docker Compose does, and translates them to the definitions of the typed API.
//!
//! The modules are layers, lowest first:
//!
//! - `node`: values that know their file, line and key.
//! - [`yaml`]: reads them. The other definitions that the CLI reads use it too.
//! - `syntax`: variables, environment files, commands and units.
//! - `model`: the table of keys, and the passes that it drives.
//! - `load`: finds, merges and checks the files of a project.
//! - `translate`: turns a project into services and jobs.

#![forbid(unsafe_code)]

mod load;
mod model;
mod node;
mod syntax;
mod translate;
pub mod yaml;

pub use docker_options::AWAITS_CLIENT;
pub use load::{Options, Project};
pub use node::{Diagnostic, Node, Place, Value, plain_scalar};
pub use translate::{
    ANCHOR_PREFIX, ANONYMOUS_SUFFIX, Application, BIND_SUFFIX, Build, Definition, Existing, Home,
    Kind, Names, OneOff, Secret, Source, Target, Upload, Workload, volume_name,
};
