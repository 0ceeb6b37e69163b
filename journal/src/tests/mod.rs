//! Integration tests of whole journals.

mod archives;
mod backup;
mod cluster;
mod crash;
mod faults;
mod files;
mod flips;
mod hostile;
mod losses;
mod low_space;
mod members;
mod promises;
mod repair;
mod suite;
mod timing;
