//! Lowers the CPU priority of replay so that it does not slow a master on the same host.

/// How much less than others whoever reads a journal asks for the processors: a thirtieth of a share.
const NICENESS: i32 = 15;

/// Leaves the processors to a master on the same machine, as long as it needs them: its decisions must not take longer
/// because somebody reads its journal. For the thread that calls this, and for those that it starts.
pub fn stand_back() {
    // where it is not allowed, reading is still better than not reading
    let _ = rustix::process::nice(NICENESS);
}
