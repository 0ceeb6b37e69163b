//! The containerizer with its launcher, isolators, image store, fetcher and checks.

pub mod checks;
pub mod container;
pub mod containerizer;
pub mod download;
pub mod fetcher;
pub mod images;
pub mod isolators;
pub mod launcher;
pub mod replicas;
pub mod storage;
pub mod volume_archive;
