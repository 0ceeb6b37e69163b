//! Service discovery: answers DNS queries with the names of Mesos-DNS, from this master's committed state.

mod cluster;
mod documents;
mod entry;
mod group;
mod hosts;
pub(crate) mod http_api;
mod index;
mod instances;
mod ip_sources;
mod labels;
pub(crate) mod published;
#[cfg(test)]
mod tests;
mod zone;

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use dns::{Action, Handler, Listener, Query, Response, Server, Upstreams};
use journal::Journal;
use serde_json::Value;
use tokio::time::sleep;

use self::ip_sources::IpSources;
use self::zone::Zone;
use crate::auth::Permissions;
use crate::config::DnsFlags;
use crate::quorum::replica::Reader;
use crate::service::names::{NameQuery, Names};

const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// A query updates the zone unless the last update is more recent than this.
const UPDATE_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The zone is updated this often even without queries.
const UPDATE_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Updates discard cached record sets. They are spaced by this multiple of the time that the last one cost.
const UPDATE_SPACING: u32 = 10;

/// Serves queries until the server is dropped.
pub(crate) fn serve(
    listener: Listener,
    flags: &DnsFlags,
    journal: Journal,
    committed: Reader,
) -> io::Result<(Server, Arc<dyn Names>)> {
    let resolvers = Upstreams::new(FORWARD_TIMEOUT);
    resolvers.set(flags.dns_resolvers.iter().copied());
    let zone = Zone::new(IpSources(flags.dns_ip_sources.clone()));
    let discovery = Arc::new(Discovery {
        flags: flags.clone(),
        resolvers,
        journal,
        committed,
        view: Mutex::new(View { zone, ..View::default() }),
    });
    let names: Arc<dyn Names> = discovery.clone();
    let server = listener.serve(discovery.clone(), async move {
        tokio::join!(discovery.update_periodically(), discovery.resolve_hosts());
    })?;
    Ok((server, names))
}

struct Discovery {
    flags: DnsFlags,
    resolvers: Arc<Upstreams>,
    journal: Journal,
    committed: Reader,
    view: Mutex<View>,
}

#[derive(Default)]
struct View {
    zone: Zone,
    /// The journal index of the zone.
    index: u64,
    /// `None` until this master has caught up with a leader. Afterwards it answers even without a quorum, because
    /// tasks keep running then.
    updated_at: Option<Instant>,
    /// How long the last update took.
    update_time: Duration,
    /// How long the slowest lookup since then took.
    lookup_time: Duration,
}

impl Discovery {
    fn lock(&self) -> MutexGuard<'_, View> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, view: &mut View) {
        let (began, status, machines) =
            (Instant::now(), self.journal.status(), self.committed.machines());
        let committed = &machines.cluster;
        // The status alone does not suffice, because a restarted follower reports its old leader and commit index.
        let has_leaders_commit = self.journal.lease().holds()
            || self.journal.heard().first_commit().is_some_and(|it| status.applied >= it);
        let has_caught_up = has_leaders_commit
            && committed.state.cluster.term >= status.term
            && status.applied >= status.committed;
        if view.updated_at.is_none() && !has_caught_up {
            return;
        }
        let masters = status.members.into_iter().map(|it| (it.node, it.address));
        view.zone.update(committed.state.clone(), machines.scheduler.clone(), masters.collect());
        view.index = committed.index;
        view.updated_at = Some(Instant::now());
        (view.update_time, view.lookup_time) = (began.elapsed(), Duration::ZERO);
    }

    /// Returns the view, updated if that is due, or `None` until this master has caught up.
    fn current(&self) -> Option<MutexGuard<'_, View>> {
        let mut view = self.lock();
        let interval = ((view.update_time + view.lookup_time) * UPDATE_SPACING)
            .clamp(UPDATE_INTERVAL_MIN, UPDATE_INTERVAL_MAX);
        let is_outdated =
            |at: Instant| at.elapsed() >= interval && self.committed.load().index != view.index;
        if view.updated_at.is_none_or(is_outdated) {
            self.update(&mut view);
        }
        view.updated_at.is_some().then_some(view)
    }

    fn answer(&self, query: &Query, name: &str, client: IpAddr) -> Response {
        let Some(mut view) = self.current() else { return query.fail() };
        let began = Instant::now();
        if !self.flags.names_client(client) && !view.zone.admits(client.to_canonical()) {
            view.lookup_time = view.lookup_time.max(began.elapsed());
            return query.refuse();
        }
        let (kind, count) = (query.kind(), query.records_max());
        let answer = view.zone.lookup_local(client, name, kind, count);
        let answer = answer.or_else(|| view.zone.lookup(name, kind, count));
        view.lookup_time = view.lookup_time.max(began.elapsed());
        query.answer(&self.flags.dns_domain, self.flags.dns_ttl.as_secs() as u32, answer)
    }

    /// Follows changes of the quorum's members, and releases old states while there are no queries.
    async fn update_periodically(&self) {
        loop {
            self.update(&mut self.lock());
            sleep(UPDATE_INTERVAL_MAX).await;
        }
    }

    async fn resolve_hosts(&self) {
        loop {
            let due = self.lock().zone.hosts_to_resolve();
            if due.is_empty() {
                sleep(UPDATE_INTERVAL_MAX).await;
            } else {
                let resolved = hosts::resolve(due).await;
                self.lock().zone.add_hosts(resolved);
            }
        }
    }
}

impl std::fmt::Debug for Discovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Discovery").field("flags", &self.flags).finish_non_exhaustive()
    }
}

impl Names for Discovery {
    fn read(&self, query: &NameQuery, permissions: &Permissions) -> Option<(Value, u64)> {
        let mut view = self.current()?;
        let index = view.index;
        let is_lookup = matches!(query, NameQuery::Hosts(_) | NameQuery::Services(_));
        if is_lookup && permissions.can_view_all() {
            return Some((documents::render(&mut view.zone, &self.flags, query, index), index));
        }
        // DNS queries do not wait while the whole state is read.
        let build =
            view.zone.detach(|state| permissions.redacted(state), !permissions.can_view_all());
        drop(view);
        Some((documents::render(&mut build(), &self.flags, query, index), index))
    }
}

impl Handler for Discovery {
    fn handle(&self, query: &Query, client: IpAddr) -> Action {
        let forwards = self.flags.forwards_for(client);
        match query.name_in(&self.flags.dns_domain) {
            Some(name) if forwards => {
                Action::Respond(self.answer(query, &name, client).with_recursion())
            }
            Some(name) => Action::Respond(self.answer(query, &name, client)),
            None if forwards => Action::Forward(Arc::clone(&self.resolvers)),
            None => Action::Respond(query.refuse()),
        }
    }
}
