//! Sets up a container process from its spec: namespaces, mounts, standard streams and privileges.

pub mod docker;
pub(crate) mod failure;
pub mod filesystem;
pub mod image_root;
mod init;
pub mod invocation;
pub(crate) mod join;
mod kernel_files;
pub mod log;
pub mod log_driver;
pub mod mounts;
pub mod namespaces;
mod paths;
pub(crate) mod process_tree;
pub(crate) mod program;
mod seal;
pub mod seccomp;
mod session;
pub mod spec;
pub(crate) mod starter;
pub(crate) mod streams;
pub(crate) mod template;
