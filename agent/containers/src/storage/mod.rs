//! Sandboxes, persistent volumes and secrets on the host filesystem.

pub mod access;
pub(crate) mod agent_directories;
pub(crate) mod confined_path;
pub mod host_data;
pub mod identity;
pub mod kept_copies;
pub(crate) mod merge;
pub mod root_volumes;
pub(crate) mod sandbox;
pub mod secret_resolver;
pub(crate) mod seed;
pub(crate) mod tree;
pub(crate) mod volume_content;
pub mod volume_directories;
pub mod volume_paths;
