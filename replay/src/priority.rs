//! Lowers the CPU priority of replay so that it does not slow a master on the same host.

/// Gives replay about a thirtieth of the CPU weight of a normal process.
const NICENESS: i32 = 15;

/// Lowers the priority of the calling thread and the threads that it starts, so that reading a journal does not delay a
/// master on the same host.
pub fn stand_back() {
    // If this is not permitted, continue at normal priority.
    let _ = rustix::process::nice(NICENESS);
}
