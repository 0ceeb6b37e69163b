//! What a follower does when its leader hangs up.
//!
//! A process that ends closes its connections, and whoever was at their other end can stand for election as soon as
//! voters may choose anew. The random wait after that is for leaders that fall silent, which all followers notice at the
//! same time.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::raft::run::Run;

/// Between the first candidate and the second, and so on: long enough for an election on a good disk.
const APART: Duration = Duration::from_millis(15);

/// Goes with a stream of a leader's appends, and tells when that has ended.
pub(crate) struct Line(pub(crate) Arc<Notify>);

impl Drop for Line {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

/// Stands for election whenever a leader has hung up and does not show up on another connection: voters keep to it for
/// `loyalty` after its last word.
pub(crate) async fn keep(run: &Run, loyalty: Duration) {
    let hung_up = &run.server.hung_up;
    hung_up.notified().await;
    loop {
        tokio::select! {
            // the last one counts
            () = hung_up.notified() => {}
            () = stand(run, loyalty) => hung_up.notified().await,
        }
    }
}

async fn stand(run: &Run, loyalty: Duration) {
    let known = run.raft.metrics().borrow_watched().clone();
    let voters = known.membership_config.membership().voter_ids();
    let others = voters.filter(|id| Some(*id) != known.current_leader);
    let place = others.take_while(|id| *id != known.id).count() as u32;
    sleep(loyalty + APART * place).await;
    let now = run.raft.metrics().borrow_watched().clone();
    if now.state == ServerState::Follower && now.current_term == known.current_term {
        // a journal that has stopped elects nobody, and the usual wait is there for whoever is refused
        let _ = run.raft.trigger().elect(true).await;
    }
}
