//! Validates host port mappings and tracks their owners.
//!
//! Ports belong to a top-level container. An executor gains and loses ports with its tasks, and its mappings must
//! follow, because the older of two mappings would receive all traffic.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use agent_model::allocation::Ranges;
use agent_model::container_id::outermost;
use protocol::v1;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a port is waited for that another container has mapped.
const LIMIT: Duration = Duration::from_secs(60);

/// Its number and its protocol.
pub(super) type Port = (u32, String);
pub(super) type Ports = BTreeSet<Port>;

pub(super) fn port_of(mapping: &v1::network_info::PortMapping) -> Port {
    (mapping.host_port, mapping.protocol.as_deref().unwrap_or("tcp").to_lowercase())
}

fn is_among(ranges: &Ranges, (number, _): &Port) -> bool {
    ranges.iter().any(|(begin, end)| (*begin..=*end).contains(&u64::from(*number)))
}

#[derive(Debug, Default)]
pub(super) struct HostPorts(watch::Sender<Books>);

#[derive(Debug, Default)]
struct Books {
    /// Those among the resources of each outermost container, once these are known.
    allowed: HashMap<String, Ranges>,
    /// The container to which each leads, or may lead.
    mapped: BTreeMap<Port, String>,
    /// Containers whose mappings follow their resources.
    followed: HashMap<String, Followed>,
    /// Those to which ports still lead though they have ended.
    ended: BTreeSet<String>,
}

#[derive(Debug)]
struct Followed {
    asked: Ports,
    /// Those of them that lead to it; unknown from when plugins begin to change that until they have done so.
    in_force: Option<Ports>,
}

impl Books {
    /// The ports that are to lead to a container, unless just these do.
    fn due(&self, id: &str) -> Option<Ports> {
        let (followed, allowed) = (self.followed.get(id)?, self.allowed.get(outermost(id))?);
        let is_due = |port: &&Port| is_among(allowed, port) && self.other(id, port).is_none();
        let due = followed.asked.iter().filter(is_due).cloned().collect();
        (followed.in_force.as_ref() != Some(&due)).then_some(due)
    }

    fn other(&self, id: &str, port: &Port) -> Option<&String> {
        self.mapped.get(port).filter(|holder| *holder != id)
    }

    fn note(&mut self, id: &str, ports: impl IntoIterator<Item = Port>) {
        for port in ports {
            self.mapped.entry(port).or_insert_with(|| id.to_owned());
        }
    }

    fn take(&mut self, id: &str, port: Port) -> Result<(), String> {
        let (number, protocol) = &port;
        if !self.allowed.get(outermost(id)).is_some_and(|allowed| is_among(allowed, &port)) {
            return Err(format!("port {number} is not among the container's resources"));
        }
        if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
            return Err(format!("cannot map port {number}: unsupported protocol '{protocol}'"));
        }
        match self.mapped.get(&port) {
            Some(holder) if holder == id => Err(format!("port {number} is mapped twice")),
            Some(other) => Err(format!("port {number} is still mapped to container {other}")),
            None => {
                self.note(id, [port]);
                Ok(())
            }
        }
    }
}

impl HostPorts {
    fn change<T>(&self, mut outcome: T, change: impl FnOnce(&mut Books) -> T) -> T {
        self.0.send_modify(|books| outcome = change(books));
        outcome
    }

    /// Makes a change for which nobody waits.
    fn unnoticed(&self, change: impl FnOnce(&mut Books)) {
        self.0.send_if_modified(|books| {
            change(books);
            false
        });
    }

    /// What a container has now. Those in another one have what that has.
    pub(super) fn allow(&self, id: &str, ranges: Ranges) {
        if id == outermost(id) {
            self.0.send_if_modified(|books| {
                books.allowed.insert(id.to_owned(), ranges.clone()) != Some(ranges)
            });
        }
    }

    /// The same as it was when its launch began, unless something newer is known.
    pub(super) fn allow_at_first(&self, id: &str, ranges: Ranges) {
        if id == outermost(id) {
            self.unnoticed(|books| _ = books.allowed.entry(id.to_owned()).or_insert(ranges));
        }
    }

    /// Notes a port that a container is about to map. Refuses those that may be another's, or the agent's.
    pub(super) fn take(&self, id: &str, port: Port) -> Result<(), String> {
        self.change(Ok(()), |books| books.take(id, port))
    }

    /// Notes ports that an earlier agent has mapped.
    pub(super) fn note(&self, id: &str, ports: Ports) {
        self.0.send_modify(|books| books.note(id, ports));
    }

    /// From now on the ports that a container has `asked` for are to lead to it while they are its own.
    pub(super) fn follow(&self, id: &str, asked: Ports, in_force: Option<Ports>) {
        let followed = Followed { asked, in_force };
        self.0.send_modify(|books| _ = books.followed.insert(id.to_owned(), followed));
    }

    /// Waits until other ports are to lead to a container than do, or it is gone. Whether it is still there.
    pub(super) async fn is_due(&self, id: &str) -> bool {
        let is_there = |books: &Books| books.followed.contains_key(id);
        let mut books = self.0.subscribe();
        let books = books.wait_for(|books| !is_there(books) || books.due(id).is_some()).await;
        books.is_ok_and(|books| is_there(&books))
    }

    /// The ports that plugins are now to have lead to a container, if these are others than do.
    pub(super) fn begin(&self, id: &str) -> Option<Ports> {
        self.change(None, |books| {
            let due = books.due(id)?;
            books.followed.get_mut(id)?.in_force = None;
            books.note(id, due.clone());
            Some(due)
        })
    }

    /// They have taken back all but these.
    pub(super) fn unmap_others(&self, id: &str, due: &Ports) {
        self.0.send_modify(|Books { mapped, followed, .. }| {
            let gone = followed.get(id).map(|it| &it.asked - due).unwrap_or_default();
            mapped.retain(|port, holder| holder != id || !gone.contains(port));
        });
    }

    /// And they have mapped these.
    pub(super) fn finish(&self, id: &str, in_force: Ports) {
        self.0.send_modify(|books| {
            if let Some(followed) = books.followed.get_mut(id) {
                followed.in_force = Some(in_force);
            }
        });
    }

    /// Waits, but not for ever, until none of a container's `own` ports leads to a stranger or to one that has ended, and none
    /// that it is to map to any other. `id` is the one whose networks it has; if that has joined them already, its mappings have
    /// to be up to date.
    pub(super) fn free(
        &self,
        id: String,
        own: Ranges,
        to_map: Ports,
    ) -> impl Future<Output = ()> + use<> {
        let mut books = self.0.subscribe();
        let is_free = move |books: &Books| {
            let is_mapped = if books.followed.contains_key(&id) {
                books.due(&id).is_some()
            } else {
                to_map.iter().any(|port| books.other(&id, port).is_some())
            };
            let is_astray = |(port, holder): (&Port, &String)| {
                is_among(&own, port)
                    && (outermost(holder) != outermost(&id) || books.ended.contains(holder))
            };
            !is_mapped && !books.mapped.iter().any(is_astray)
        };
        async move { drop(timeout(LIMIT, books.wait_for(is_free)).await) }
    }

    /// A container has ended.
    pub(super) fn release(&self, id: &str) {
        self.unnoticed(|books| {
            if books.mapped.values().any(|holder| holder == id) {
                books.ended.insert(id.to_owned());
            }
        });
    }

    /// It has no resources any more.
    pub(super) fn forget(&self, id: &str) {
        self.unnoticed(|books| _ = books.allowed.remove(id));
    }

    /// It begins to leave its networks.
    pub(super) fn unfollow(&self, id: &str) {
        self.0.send_if_modified(|books| books.followed.remove(id).is_some());
    }

    /// The plugins have taken back all of its ports.
    pub(super) fn unmap(&self, id: &str) {
        self.0.send_if_modified(|books| {
            let before = books.mapped.len();
            books.ended.remove(id);
            books.mapped.retain(|_, holder| holder != id);
            books.mapped.len() < before
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn tcp(numbers: &[u32]) -> Ports {
        numbers.iter().map(|number| (*number, "tcp".to_owned())).collect()
    }

    /// What comes of a mapping of the container `b.c`. `b` has the ports from 1 to 2, while 1 leads to `a`.
    fn check(number: u32, protocol: &str, expected: Result<(), &str>) {
        let ports = HostPorts::default();
        ports.note("a", tcp(&[1]));
        ports.allow("b", vec![(1, 2)]);
        ports.allow("b.c", vec![(3, 3)]);
        let take = || ports.take("b.c", (number, protocol.to_owned()));
        assert_eq!(take(), expected.map_err(str::to_owned));
        if expected.is_ok() {
            assert_eq!(take(), Err(format!("port {number} is mapped twice")));
        }
    }

    #[test]
    fn a_port_leads_to_one_container_that_has_it() {
        check(2, "tcp", Ok(()));
        check(1, "udp", Ok(()));
        check(1, "tcp", Err("port 1 is still mapped to container a"));
        check(3, "tcp", Err("port 3 is not among the container's resources"));
        check(2, "ip", Err("cannot map port 2: unsupported protocol 'ip'"));
    }

    /// The ports 1 and 2 lead to `a`, as an agent finds that has just started.
    fn recovered() -> HostPorts {
        let ports = HostPorts::default();
        ports.note("a", tcp(&[1, 2]));
        ports.follow("a", tcp(&[1, 2]), Some(tcp(&[1, 2])));
        ports
    }

    #[test]
    fn nothing_is_taken_from_a_container_that_has_lost_nothing() {
        let ports = recovered();
        assert_eq!(ports.begin("a"), None, "what it has is not known yet");
        ports.allow("a", vec![(1, 9)]);
        assert_eq!(ports.begin("a"), None);
    }

    #[tokio::test]
    async fn a_port_is_free_only_when_plugins_have_taken_it_back() {
        let ports = recovered();
        let is_free =
            || ports.free("b".to_owned(), vec![(2, 2)], tcp(&[])).now_or_never().is_some();
        ports.allow("a", vec![(1, 1)]);
        assert_eq!(ports.begin("a"), Some(tcp(&[1])));
        assert!(!is_free());
        ports.unmap_others("a", &tcp(&[1]));
        assert!(is_free());
    }

    #[tokio::test]
    async fn a_task_waits_for_another_of_its_executor_only_if_that_has_ended() {
        let ports = HostPorts::default();
        let is_free = || ports.free("a.c".to_owned(), vec![(1, 1)], tcp(&[])).now_or_never();
        ports.note("a.b", tcp(&[1]));
        assert!(is_free().is_some());
        ports.release("a.b");
        assert!(is_free().is_none());
    }

    #[test]
    fn what_a_container_had_when_its_launch_began_is_no_news() {
        let ports = HostPorts::default();
        ports.allow("a", vec![(2, 2)]);
        ports.allow_at_first("a", vec![(1, 1)]);
        let taken = [1, 2].map(|number| ports.take("a", (number, "tcp".to_owned())).is_ok());
        assert_eq!(taken, [false, true]);
    }

    #[test]
    fn after_plugins_have_failed_nothing_is_taken_for_granted() {
        let ports = recovered();
        ports.allow("a", vec![]);
        assert_eq!(ports.begin("a"), Some(tcp(&[])));
        ports.allow("a", vec![(1, 2)]);
        assert_eq!(ports.begin("a"), Some(tcp(&[1, 2])));
    }

    #[test]
    fn a_port_that_comes_back_is_mapped_when_it_leads_nowhere_else() {
        let ports = HostPorts::default();
        ports.note("b", tcp(&[1]));
        ports.follow("a", tcp(&[1]), Some(tcp(&[])));
        ports.allow("a", vec![(1, 1)]);
        assert_eq!(ports.is_due("a").now_or_never(), None);
        ports.unmap("b");
        assert_eq!(ports.is_due("a").now_or_never(), Some(true));
        ports.unfollow("a");
        assert_eq!(ports.is_due("a").now_or_never(), Some(false));
    }
}
