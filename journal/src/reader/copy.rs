//! Updates the commit position of a tail that was copied from a running master.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::storage::store::{TAIL, TailState, copy_tail};

use crate::types::raft::term_of;

/// Delays between polls of a running master. Their sum exceeds the time it takes to persist the commit index.
const POLL_DELAYS_MS: [u64; 4] = [20, 80, 250, 500];
/// Within this time a running master writes again or has persisted its commit index.
const ACTIVE_WITHIN: Duration = Duration::from_secs(2);

/// Waits until a running master has recorded the newest entry of a copied tail as committed, which it does with its
/// next write or soon after the last. The outcome stays unknown if the master is isolated or dead.
pub(super) fn confirm(dir: &Path, state: &mut TailState) {
    let Some((_, last)) = state.entries else { return };
    for pause in POLL_DELAYS_MS {
        if state.committed.is_some_and(|id| id.index >= last.index) || !is_recently_modified(dir) {
            return;
        }
        thread::sleep(Duration::from_millis(pause));
        let Ok((_, newer)) = copy_tail(dir) else { return };
        // A term has only one entry per index.
        let committed = newer.committed.filter(|id| id.index >= last.index);
        if let Some(mut id) = committed.filter(|id| term_of(id) == last.term) {
            id.index = last.index;
            state.committed = Some(id);
        }
    }
}

/// Returns whether the tail was modified recently.
fn is_recently_modified(dir: &Path) -> bool {
    let modified = fs::metadata(dir.join(TAIL)).and_then(|file| file.modified());
    // A modification time in the future is inconclusive.
    modified.is_ok_and(|at| at.elapsed().map_or(true, |elapsed| elapsed < ACTIVE_WITHIN))
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::SystemTime;

    use super::*;
    use crate::testing::{Quorum, eventually};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_commit_index_recorded_after_the_copy_is_used() {
        let mut quorum = Quorum::form(1, |_| {}).await;
        quorum.commit(0..10).await;
        let dir = quorum.dir(1).to_path_buf();
        let recorded = eventually("what is committed is noted", || {
            let (_, state) = copy_tail(&dir).ok()?;
            let (_, last) = state.entries?;
            state.committed.is_some_and(|id| id.index == last.index).then_some(state)
        });
        let recorded = recorded.await;
        quorum.stop(1).await;
        let check = |written: SystemTime, expected| {
            let tail = File::options().write(true).open(dir.join(TAIL)).expect("a tail");
            tail.set_modified(written).expect("set");
            let mut early = TailState { committed: None, ..recorded.clone() };
            confirm(&dir, &mut early);
            assert_eq!(early.committed, expected);
        };
        let hour = Duration::from_secs(3600);
        check(SystemTime::now() + hour, recorded.committed);
        // The master has stopped writing, so there is no wait.
        check(SystemTime::now() - hour, None);
    }
}
