//! A worker's routing table, which chooses the instance for a request.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::HeaderValue;

use super::hold::Gap;
use super::sticky::{self, Affinity};
use super::upstream::Upstream;
use crate::config::{Config, Endpoint, Entry, Route, Service, Settings};
use crate::report::{Activity, Traffic};
use crate::requests::Requests;

/// The configuration in the form that requests use.
#[derive(Default)]
pub(super) struct Table {
    pub(super) settings: Settings,
    pub(super) requests: Rc<RefCell<Requests>>,
    /// The responses to ACME challenges, by token.
    pub(super) challenges: HashMap<String, String>,
    /// The longest prefix comes first.
    hosts: HashMap<String, Vec<Rc<Target>>>,
    /// The targets of each entry, which keep their state while the entry does not change.
    services: HashMap<String, (Arc<Entry>, Vec<Rc<Target>>)>,
    /// By instance, address and protocol. Includes those that only running requests hold.
    upstreams: HashMap<(String, SocketAddr, bool), Weak<Upstream>>,
    /// The instances of `upstreams` that are not in the configuration.
    withdrawn: HashSet<String>,
    traffic: HashMap<String, Rc<RefCell<Counts>>>,
    /// The first round-robin position. Workers get connections in turn, so with the same one they would choose alike.
    start: usize,
}

/// A route with its instances. A request must not hold it while it waits, because that would keep all of them busy.
pub(super) struct Target {
    pub(super) rule: Rc<Rule>,
    stable: Group,
    canaries: Group,
    /// Grows by the canaries' percentage with each request. They get the request that completes 100.
    credit: Cell<u16>,
}

/// A route without its instances.
pub(super) struct Rule {
    pub(super) service: Rc<str>,
    pub(super) route: Route,
    /// The value of `Strict-Transport-Security`.
    pub(super) hsts: Option<HeaderValue>,
    pub(super) traffic: Rc<RefCell<Counts>>,
    pub(super) gap: Gap,
    pub(super) error_page: Option<Bytes>,
}

/// The responses of a service since the last report.
#[derive(Default)]
pub(super) struct Counts {
    all: Traffic,
    /// The requests and errors of each instance.
    instances: BTreeMap<Option<Rc<str>>, [u64; 2]>,
}

impl Counts {
    pub(super) fn record(&mut self, instance: Option<Rc<str>>, status: u16, latency_us: u64) {
        self.all.record(status, latency_us);
        let [requests, errors] = self.instances.entry(instance).or_default();
        *requests += 1;
        *errors += u64::from(status >= 500);
    }
}

#[derive(Default)]
struct Group {
    members: Vec<Rc<Upstream>>,
    next: Cell<usize>,
}

impl Table {
    pub(super) fn new(start: usize) -> Self {
        Self { start, ..Self::default() }
    }

    pub(super) fn update(&mut self, config: &Config) {
        let mut earlier = std::mem::take(&mut self.services);
        let (mut hosts, mut instances) = (HashMap::<_, Vec<Rc<Target>>>::new(), HashSet::new());
        self.challenges.clear();
        for (key, entry) in config {
            match &**entry {
                Entry::Settings(settings) => self.settings.clone_from(settings),
                Entry::Challenge { token, response } => {
                    self.challenges.insert(token.clone(), response.clone());
                }
                Entry::Service(service) => {
                    let same = earlier.remove(key).filter(|(it, _)| Arc::ptr_eq(it, entry));
                    let targets = same.map_or_else(|| self.targets(service), |(_, it)| it);
                    for target in &targets {
                        hosts
                            .entry(target.rule.route.host.clone())
                            .or_default()
                            .push(target.clone());
                    }
                    let endpoints = service.routes.iter().flat_map(Route::all_endpoints);
                    instances.extend(endpoints.map(|it| &it.instance));
                    self.services.insert(key.clone(), (entry.clone(), targets));
                }
                Entry::Version(_) | Entry::Certificate(_) => {}
            }
        }
        for targets in hosts.values_mut() {
            targets.sort_by_key(|it| Reverse(it.rule.route.prefix.len()));
        }
        self.hosts = hosts;
        let known = self.upstreams.keys().map(|(instance, ..)| instance);
        self.withdrawn = known.filter(|it| !instances.contains(it)).cloned().collect();
        for ((instance, ..), upstream) in &self.upstreams {
            if let Some(upstream) = upstream.upgrade() {
                upstream.set_withdrawn(self.withdrawn.contains(instance));
            }
        }
    }

    fn targets(&mut self, service: &Service) -> Vec<Rc<Target>> {
        let traffic = self.traffic.entry(service.id.clone()).or_default().clone();
        let target = |route: &Route| {
            let (mut stable, mut canaries) = (Group::default(), Group::default());
            stable.next.set(self.start);
            for endpoint in route.all_endpoints() {
                let is_apart = endpoint.is_canary && route.canary_percent.is_some();
                let group = if is_apart { &mut canaries } else { &mut stable };
                group.members.push(self.upstream(endpoint, route.is_h2c));
            }
            let gap = Gap::new(
                Duration::from_millis(route.hold_ms),
                route.all_endpoints().next().is_some(),
            );
            let mut route =
                Route { endpoints: Vec::new(), guarded_endpoints: Vec::new(), ..route.clone() };
            let hsts = route.hsts_seconds.and_then(|it| format!("max-age={it}").try_into().ok());
            let rule = Rc::new(Rule {
                service: service.id.as_str().into(),
                gap,
                error_page: route.error_page.take().map(Bytes::from),
                route,
                hsts,
                traffic: traffic.clone(),
            });
            Rc::new(Target { rule, stable, canaries, credit: Cell::new(0) })
        };
        service.routes.iter().map(target).collect()
    }

    fn upstream(&mut self, endpoint: &Endpoint, is_h2c: bool) -> Rc<Upstream> {
        let key = (endpoint.instance.clone(), endpoint.address, is_h2c);
        let known = self.upstreams.entry(key).or_default();
        let upstream = known.upgrade();
        let upstream = upstream.unwrap_or_else(|| Rc::new(Upstream::new(endpoint, is_h2c)));
        *known = Rc::downgrade(&upstream);
        upstream
    }

    /// Finds the route with the longest prefix of a path, and all routes of its host. A wildcard applies only to a host
    /// without routes of its own.
    pub(super) fn find(&self, host: &str, path: &str) -> Option<(&Target, &[Rc<Target>])> {
        let wildcard = || self.hosts.get(&format!("*.{}", host.split_once('.')?.1));
        let is_below = |it: &&Rc<Target>| {
            let rest = path.strip_prefix(it.rule.route.prefix.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || path == "*")
        };
        let all = self.hosts.get(host).or_else(wildcard)?;
        Some((all.iter().find(is_below)?, all))
    }

    /// Finds the current instances of a route that a request matched earlier, unless the route would now treat it differently.
    pub(super) fn find_again(&self, rule: &Rule) -> Option<&Target> {
        let targets = self.hosts.get(&rule.route.host)?;
        let is_same = |it: &&Rc<Target>| {
            let (new, old) = (&it.rule.route, &rule.route);
            new.prefix == old.prefix
                && new.is_h2c == old.is_h2c
                && new.strips_prefix == old.strips_prefix
                && new.guard == old.guard
                && new.redirect.is_none()
        };
        targets.iter().find(is_same).map(AsRef::as_ref)
    }

    /// Returns the busy instances, and takes the counts.
    pub(super) fn activity(&mut self) -> Activity {
        self.upstreams.retain(|_, it| it.strong_count() > 0);
        let known = self.upstreams.keys().map(|(instance, ..)| instance);
        let busy = known.filter(|it| self.withdrawn.contains(*it)).cloned().collect();
        let mut activity = Activity { busy, ..Activity::default() };
        for (id, counts) in self.traffic.iter().filter(|(_, it)| it.borrow().all.requests() > 0) {
            let Counts { all, instances } = counts.take();
            activity.traffic.insert(id.clone(), all);
            for (instance, counts) in instances {
                let instance = instance.as_deref().unwrap_or_default().to_owned();
                activity.instances.push((id.clone(), instance, counts));
            }
        }
        self.traffic.retain(|_, it| Rc::strong_count(it) > 1);
        activity
    }

    pub(super) fn close_idle_connections(&self) {
        let now = Instant::now();
        self.upstreams
            .values()
            .filter_map(Weak::upgrade)
            .for_each(|it| it.close_idle_connections(now));
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.rule.gap.replaced.notify_waiters();
    }
}

impl Target {
    pub(super) fn members(&self) -> impl Iterator<Item = &Rc<Upstream>> {
        self.stable.members.iter().chain(&self.canaries.members)
    }

    /// Chooses the next instance that the request has not tried, and an avoided one only if there is no other.
    pub(super) fn choose(
        &self,
        now: Instant,
        tried: &[SocketAddr],
        affinity: &Affinity,
    ) -> Option<Rc<Upstream>> {
        let is_usable = |it: &Upstream, is_desperate: bool| {
            !tried.contains(&it.address) && (is_desperate || !it.is_avoided(now))
        };
        if let Affinity::Cookie(tokens, _) = affinity
            && let Some(own) =
                tokens.iter().find_map(|token| self.members().find(|it| it.token == *token))
            && is_usable(own, false)
        {
            return Some(own.clone());
        }
        let mut groups = [&self.stable, &self.canaries];
        let percent = u16::from(self.rule.route.canary_percent.unwrap_or(0));
        if let Affinity::Address(address) = affinity {
            groups.rotate_left(usize::from(address % 100 < percent.into()));
        } else if tried.is_empty() && !self.canaries.members.is_empty() {
            let credit = self.credit.get() + percent;
            self.credit.set(credit % 100);
            groups.rotate_left(usize::from(credit >= 100));
        }
        let next = |is_desperate: bool| {
            groups.iter().find_map(|group| group.next(affinity, |it| is_usable(it, is_desperate)))
        };
        next(false).or_else(|| next(true))
    }
}

impl Group {
    fn next(
        &self,
        affinity: &Affinity,
        is_usable: impl Fn(&Upstream) -> bool,
    ) -> Option<Rc<Upstream>> {
        if let Affinity::Address(address) = affinity {
            let usable = self.members.iter().filter(|it| is_usable(it));
            return usable.max_by_key(|it| sticky::rank(*address, it.token)).cloned();
        }
        let (start, count) = (self.next.get(), self.members.len());
        let mut order = (start..start + count).map(|it| it % count);
        let index = order.find(|it| is_usable(&self.members[*it]))?;
        self.next.set(index + 1);
        Some(self.members[index].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_requests_of_the_workers_go_to_different_instances() {
        let endpoint = |port: u16| Endpoint {
            instance: port.to_string(),
            address: SocketAddr::from(([192, 0, 2, 1], port)),
            is_canary: false,
        };
        let route = Route { endpoints: vec![endpoint(1), endpoint(2)], ..Route::default() };
        let service = Entry::Service(Service::new("/web".into(), vec![route]));
        let config = Config::from([("web".to_owned(), Arc::new(service))]);
        let first = |worker: usize| {
            let mut table = Table::new(worker);
            table.update(&config);
            let (target, _) = table.find("", "/").expect("a route");
            target.choose(Instant::now(), &[], &Affinity::None).map(|it| it.address.port())
        };
        assert_eq!([0, 1, 2].map(first), [Some(1), Some(2), Some(1)]);
    }
}
