//! The leader's part of the ingress: it publishes routes, collects the proxies' reports and obtains certificates.

mod certificates;
mod endpoints;
pub(crate) mod hosts;
mod orders;
pub(crate) mod overview;
mod renewals;
mod reports;
pub(crate) mod source;
pub(crate) mod store;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use super::master::Master;
use crate::quorum::leadership::LeaderStatus;

/// How often the leadership is checked.
const LEADERSHIP_INTERVAL: Duration = Duration::from_millis(200);

/// Works whenever this master leads and a host name is in use. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let term = master.leadership.leading().await;
            let mut applied = master.committed.listen();
            if master.committed.machines().scheduler.platform.ingress.hosts.is_empty() {
                let _ = applied.recv().await;
            } else {
                drop(applied);
                master.ingress.lock().restart();
                let ended = async {
                    while master.leadership.now() == LeaderStatus::Leading(term) {
                        tokio::time::sleep(LEADERSHIP_INTERVAL).await;
                    }
                };
                tokio::select! {
                    () = Box::pin(reports::collect(&master, term)) => {}
                    () = Box::pin(certificates::maintain(&master, term)) => {}
                    () = Box::pin(renewals::follow(&master, term)) => {}
                    () = ended => {}
                }
            }
            tokio::time::sleep(LEADERSHIP_INTERVAL).await;
        }
    }))
}
