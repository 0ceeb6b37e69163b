//! Tests where the real scheduler puts work: replicas while hosts come and go, and the jobs of a production trace.

pub mod openb;
pub mod spread;
