//! Updates the commit position of a tail that was copied from a running master.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::storage::store::{TAIL, TailState, copy_tail};

use crate::types::raft::term_of;

/// When a live master is looked at again, one after another: together longer than it takes to note what is committed.
const NOTED_WITHIN_MS: [u64; 4] = [20, 80, 250, 500];
/// A live master writes, or has noted all, within this time.
const LATELY: Duration = Duration::from_secs(2);

/// Waits until a live master has noted that the newest entry in a copy of its tail is committed, which it does with its next
/// write, or soon after the last. Of one that is alone, or that has died, nobody knows.
pub(super) fn confirm(dir: &Path, state: &mut TailState) {
    let Some((_, last)) = state.entries else { return };
    for pause in NOTED_WITHIN_MS {
        if state.committed.is_some_and(|id| id.index >= last.index) || !is_written(dir) {
            return;
        }
        thread::sleep(Duration::from_millis(pause));
        let Ok((_, newer)) = copy_tail(dir) else { return };
        // of one term there is one entry at an index
        let committed = newer.committed.filter(|id| id.index >= last.index);
        if let Some(mut id) = committed.filter(|id| term_of(id) == last.term) {
            id.index = last.index;
            state.committed = Some(id);
        }
    }
}

/// Whether somebody has just written to a tail.
fn is_written(dir: &Path) -> bool {
    let modified = fs::metadata(dir.join(TAIL)).and_then(|file| file.modified());
    // a clock that was set back tells nothing
    modified.is_ok_and(|at| at.elapsed().map_or(true, |elapsed| elapsed < LATELY))
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::SystemTime;

    use super::*;
    use crate::testing::{Quorum, eventually};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_a_live_master_notes_later_counts() {
        let mut quorum = Quorum::form(1, |_| {}).await;
        quorum.commit(0..10).await;
        let dir = quorum.dir(1).to_path_buf();
        let noted = eventually("what is committed is noted", || {
            let (_, state) = copy_tail(&dir).ok()?;
            let (_, last) = state.entries?;
            state.committed.is_some_and(|id| id.index == last.index).then_some(state)
        });
        let noted = noted.await;
        quorum.stop(1).await;
        let check = |written: SystemTime, expected| {
            let tail = File::options().write(true).open(dir.join(TAIL)).expect("a tail");
            tail.set_modified(written).expect("set");
            let mut early = TailState { committed: None, ..noted.clone() };
            confirm(&dir, &mut early);
            assert_eq!(early.committed, expected);
        };
        let hour = Duration::from_secs(3600);
        check(SystemTime::now() + hour, noted.committed);
        // nobody writes there any more, so nobody waits
        check(SystemTime::now() - hour, None);
    }
}
