//! Integration tests of whole journals.

mod archives;
mod backup;
mod bit_flips;
mod cluster;
mod crash;
mod durability;
mod faults;
mod files;
mod losses;
mod low_space;
mod malformed;
mod members;
mod repair;
mod reverted;
mod suite;
mod superseded;
mod timing;
