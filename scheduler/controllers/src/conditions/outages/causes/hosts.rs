//! Finds the hosts that a service needs, and the evidence that a problem of one has caused the service's.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::conditions::Code;
use scheduler_core::model::{DISK_LIMIT, EndCause, Service};
use statemachine::AgentId;

use super::{Causes, DEPTH_MAX, Standing, dependencies};
use crate::conditions::findings::Verdict;

impl<'a> Causes<'a> {
    /// Returns the key of a host's problem that has evidently caused a service's problem with this code.
    pub(super) fn host_fault(
        &self,
        service: &'a Service,
        own: &Standing,
        code: Code,
    ) -> Option<Arc<str>> {
        let find = |fault: Code, agent: AgentId| {
            let key = fault.key(self.host_of(agent)?);
            let is_open = self.state.platform.conditions.open.contains_key(&key);
            (is_open || self.survey.is_present(&key)).then_some(key)
        };
        // A service that was evicted or replaced has no instance left on that host.
        let failure = service.last_failure.as_ref().filter(|_| own.has_failed);
        let lost = failure.filter(|it| it.cause() == EndCause::Lost).map(|it| it.agent);
        let evicted = failure.filter(|it| it.reason == Some(DISK_LIMIT)).map(|it| it.agent);
        let absence = lost.and_then(|agent| {
            // The former agent of a host that has returned stays unreachable.
            let is_absent = self.host_of(agent).is_some_and(|host| self.absent.contains(host));
            find(Code::AGENT_DISCONNECTED, agent)
                .or_else(|| find(Code::AGENT_UNREACHABLE, agent).filter(|_| is_absent))
        });
        // Missing instances do not fail the requests that the others serve.
        let is_shortage = code != Code::REQUESTS_FAILING || !own.serves;
        let mut needed = own.awaited.iter().copied().chain(evicted).filter(|_| is_shortage);
        absence
            .or_else(|| needed.find_map(|agent| find(Code::AGENT_UNHEALTHY, agent)))
            .or_else(|| self.broken_link(service))
    }

    /// Returns the key of a broken link that separates an instance from all those of a dependency, also further down the chain.
    fn broken_link(&self, service: &'a Service) -> Option<Arc<str>> {
        let hosts = |own: &Service| -> BTreeSet<&'a Arc<str>> {
            let failed = own.last_failure.as_ref().filter(|_| own.instances.is_empty());
            let agents = own.instances.values().map(|it| it.agent).chain(failed.map(|it| it.agent));
            agents.filter_map(|agent| self.host_of(agent)).collect()
        };
        let link = |from: &Arc<str>, to: &Arc<str>| {
            let key = Code::LINK_FAILING.key(from);
            let is_broken = matches!(self.survey.verdict(&key), Some(Verdict::Present(it)) if it.peers.contains(to));
            is_broken.then_some(key)
        };
        let (mut chain, mut next) = (vec![service], 0);
        while let Some(client) = chain.get(next).copied() {
            for server in dependencies(client).filter_map(|id| self.state.services.get(&id)) {
                let targets = hosts(server);
                for from in hosts(client) {
                    let links = targets.iter().map(|to| link(from, to).or_else(|| link(to, from)));
                    if let Some(key) =
                        links.collect::<Option<Vec<_>>>().and_then(|mut all| all.pop())
                    {
                        return Some(key);
                    }
                }
                if chain.len() < DEPTH_MAX && chain.iter().all(|known| known.id != server.id) {
                    chain.push(&**server);
                }
            }
            next += 1;
        }
        None
    }
}
