//! Queues the requests that translate a Compose file, so that their memory is bounded, and one team's delay no other.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use protocol::access::Rights;
use scheduler_api::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of requests that are served at a time. The loader limits the memory of each.
const CONCURRENT_REQUESTS: usize = 2;
/// The number of pending requests of one team, and of all. Each has a body of up to 1 MiB.
const TEAM_REQUESTS_MAX: usize = 16;
const REQUESTS_MAX: usize = 64;
/// A smaller change is prepared too quickly to delay another.
const LARGE_CHANGE_BYTES: usize = 16 << 10;

/// Serves the requests of each team one at a time, and the teams in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Translations {
    running: Arc<Semaphore>,
    /// Each pending request holds one reference.
    teams: Mutex<HashMap<Team, Weak<Semaphore>>>,
    /// The queues of large changes, by namespace. The CLI sends those with files that it has translated itself.
    changes: Mutex<HashMap<String, Weak<Semaphore>>>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Team {
    Namespace(String),
    Principal(String),
}

/// Allows a request to run. Its blocking thread needs a clone, because that continues if the client disconnects.
pub(crate) type Permit = Arc<[OwnedSemaphorePermit; 2]>;

impl Default for Translations {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(CONCURRENT_REQUESTS)),
            teams: Mutex::default(),
            changes: Mutex::default(),
        }
    }
}

impl Translations {
    /// Waits until a client's request may run. Its team is the first namespace that it operates.
    pub(crate) async fn enter(&self, permissions: &Rights) -> Result<Permit, Error> {
        let team = match permissions.namespaces().find(|(_, is_operator)| *is_operator) {
            Some((name, _)) => Team::Namespace(name.into()),
            None => Team::Principal(permissions.principal().unwrap_or_default().into()),
        };
        let full = || {
            Error::Unavailable(
                "too many Compose files are waiting to be translated; try again".into(),
            )
        };
        self.wait(team).await.ok_or_else(full)
    }

    /// Waits until no other large change of a member's team is being prepared. Other changes need no permit.
    pub(crate) async fn enter_change(
        &self,
        permissions: &Rights,
        bytes: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let (name, _) = permissions
            .namespaces()
            .find(|(_, is_operator)| *is_operator)
            .filter(|_| bytes >= LARGE_CHANGE_BYTES)?;
        let queue = {
            let mut changes = self.changes.lock().unwrap_or_else(PoisonError::into_inner);
            changes.retain(|_, queue| queue.strong_count() > 0);
            let queue = changes
                .get(name)
                .and_then(Weak::upgrade)
                .unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            changes.insert(name.into(), Arc::downgrade(&queue));
            queue
        };
        queue.acquire_owned().await.ok()
    }

    async fn wait(&self, team: Team) -> Option<Permit> {
        let own = self.queue_of(team)?.acquire_owned().await.ok()?;
        Some(Arc::new([own, self.running.clone().acquire_owned().await.ok()?]))
    }

    /// Returns a team's queue, unless it is full. A team's first request is always admitted.
    fn queue_of(&self, team: Team) -> Option<Arc<Semaphore>> {
        let mut teams = self.teams.lock().unwrap_or_else(PoisonError::into_inner);
        teams.retain(|_, queue| queue.strong_count() > 0);
        if let Some(queue) = teams.get(&team).and_then(Weak::upgrade) {
            let all: usize = teams.values().map(Weak::strong_count).sum();
            return (Arc::strong_count(&queue) <= TEAM_REQUESTS_MAX && all <= REQUESTS_MAX)
                .then_some(queue);
        }
        let queue = Arc::new(Semaphore::new(1));
        teams.insert(team, Arc::downgrade(&queue));
        Some(queue)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_team_prepares_one_large_change_at_a_time() {
        let translations = Translations::default();
        let enter = |name: &str, bytes| {
            let member =
                Rights::new(None, Some("ann".into())).with_namespaces([(name.into(), true)]);
            translations.enter_change(&member, bytes).now_or_never()
        };
        let first = enter("a", LARGE_CHANGE_BYTES).flatten().expect("a permit");
        assert!(enter("a", LARGE_CHANGE_BYTES).is_none());
        assert!(enter("a", 1).is_some() && enter("b", LARGE_CHANGE_BYTES).is_some());
        drop(first);
        assert!(enter("a", LARGE_CHANGE_BYTES).is_some());
    }

    #[test]
    fn a_full_queue_of_one_team_delays_no_other() {
        let translations = Translations::default();
        let enter = |name: &str| Box::pin(translations.wait(Team::Namespace(name.into())));
        let first = enter("a").now_or_never().flatten().expect("a permit");
        let mut waiting: Vec<_> = (1..TEAM_REQUESTS_MAX).map(|_| enter("a")).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        assert!(matches!(enter("a").now_or_never(), Some(None)));
        let _second = enter("b").now_or_never().flatten().expect("a permit");
        let mut third = enter("c");
        assert!((&mut third).now_or_never().is_none());
        drop(first);
        assert!((&mut waiting[0]).now_or_never().is_none());
        assert!(third.now_or_never().flatten().is_some());
    }
}
