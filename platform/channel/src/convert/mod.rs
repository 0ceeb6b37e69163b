//! Converts between the types of the features and their protobuf messages. Neither side compiles with a field or a
//! variant that the other lacks.

mod feed;
mod leases;
mod macros;
pub(crate) mod reports;
mod tasks;
mod values;

pub(crate) use values::Convert;
