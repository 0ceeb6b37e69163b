//! Linux system calls and filesystem operations used by the shim and the containerizer.

pub mod cancellable;
pub mod capabilities;
pub mod directory_id;
pub mod directory_watch;
pub mod disk_queue;
pub mod disk_space;
pub mod du;
pub mod file;
pub mod impersonate;
pub mod kernel;
pub mod kernel_files;
pub mod keyed_queues;
pub mod mount_attributes;
pub mod mount_id;
pub mod mountinfo;
pub mod open_files;
pub mod passwd;
pub mod private_directory;
pub mod process;
pub mod remove;
pub mod resolve;
pub mod rlimit;
pub mod root;
mod stack;
pub mod subprocess;
pub mod testing;
pub mod walk;
