//! The operators: they review plans, confirm them later, cancel each other's operations, and deploy what was removed.

use scheduler_core::Host as _;
use scheduler_core::model::Reply;
use scheduler_core::model::operations::{Id, Plan, Submission, Work};
use scheduler_core::model::releases::{self, Kind};
use scheduler_core::operations::admit;
use scheduler_core::services::{Command, Definition, Proposal, Rejection};
use scheduler_core::testing::{definition, path};
use scheduler_core::volumes::newest::outdated;
use statemachine::agent::{MarkGone, Reactivate};

use super::contract::{CONFIRMED, Contract, UNCHANGED};
use super::request::{COPY, Request};
use crate::invariants::{Violation, require};
use crate::volumes::operator;
use crate::volumes::site::Site;
use crate::volumes::workloads::GROUP;

const NAMES: [&str; 2] = ["ann", "bob"];

pub(super) struct People {
    /// The request whose plan each operator is reviewing.
    reviews: [Option<(Request, Plan)>; 2],
    /// The services of the project.
    definitions: Vec<Definition>,
    pub(super) contract: Contract,
}

fn dry_run(site: &Site, work: Work) -> Result<Plan, Rejection> {
    let submission = Submission { work, digest: None };
    Ok(admit(site.harness.state(), site.harness.host.view(), &submission)?.plan)
}

/// Sends a command, and checks that a rejection has changed nothing.
fn send(site: &mut Site, command: &Command) -> Result<Result<Reply, Rejection>, Violation> {
    let before = site.harness.backup();
    let result = site.harness.request(command);
    require(result.is_ok() || site.harness.backup() == before, UNCHANGED, || {
        format!("{result:?}")
    })?;
    Ok(result)
}

impl People {
    pub(super) fn new(site: &Site) -> Self {
        let services = site.harness.state().project_services(&path(GROUP));
        let definitions = services
            .map(|it| definition(it.id.as_str(), (*it.current.spec).clone(), it.current.scale))
            .collect();
        Self { reviews: [None, None], definitions, contract: Contract::default() }
    }

    /// Lets both operators act in the same instant.
    pub(super) fn act(&mut self, site: &mut Site) -> Result<(), Violation> {
        for (person, name) in NAMES.into_iter().enumerate() {
            site.harness.host.author = Some(name.into());
            let result = self.act_as(site, person);
            site.harness.host.author = None;
            result?;
            self.contract.observe(site)?;
        }
        if site.rng.chance(120) {
            reactivate(site);
        }
        if site.rng.chance(150) { self.deploy(site) } else { Ok(()) }
    }

    fn act_as(&mut self, site: &mut Site, person: usize) -> Result<(), Violation> {
        if let Some((request, plan)) = self.reviews[person].take_if(|_| site.rng.chance(300)) {
            return self.submit(site, &request, Some(&plan));
        }
        match site.rng.below(100) {
            pick @ 0..14 => {
                let Some(request) = Request::generate(site) else { return Ok(()) };
                let plan = request.work(site).and_then(|work| dry_run(site, work).ok());
                let Some(plan) = plan.filter(|_| pick < 9) else {
                    return self.submit(site, &request, None);
                };
                self.reviews[person] = Some((request, plan));
            }
            14..18 => {
                let operations = &site.harness.state().operations;
                let numbers: Vec<u64> = operations.running.keys().copied().collect();
                let number = site.rng.pick(&numbers).copied().unwrap_or(operations.latest);
                let result = send(site, &Command::CancelOperation(Id::Number(number)))?;
                site.note(format_args!("cancel operation {number}: {result:?}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Submits a request, with the digest of a plan that was reviewed earlier, if any.
    fn submit(
        &mut self,
        site: &mut Site,
        request: &Request,
        reviewed: Option<&Plan>,
    ) -> Result<(), Violation> {
        let Some(work) = request.work(site) else { return Ok(()) };
        let current = dry_run(site, work.clone());
        let digest = reviewed.map(|plan| plan.digest().into());
        let result = send(site, &Command::StartOperation(Box::new(Submission { work, digest })))?;
        site.note(format_args!("{request:?}: {result:?}, {current:?}"));
        let is_same =
            |now: &Plan| reviewed.is_none_or(|plan| plan.disruptive().eq(now.disruptive()));
        let is_expected = match (&current, &result) {
            (Ok(plan), Ok(_)) => is_same(plan),
            (Ok(plan), Err(cause)) => !is_same(plan) && matches!(cause, Rejection::Changed(_)),
            (Err(predicted), result) => result.as_ref().err() == Some(predicted),
        };
        require(is_expected, CONFIRMED, || {
            format!("{result:?} after {reviewed:?}, and now {current:?}")
        })?;
        if let (Ok(plan), Ok(Reply::Operation(number))) = (current, result) {
            self.contract.accept(site, number, request, plan);
        }
        self.contract.observe(site)
    }

    fn absent(&self, site: &Site) -> Vec<Definition> {
        let all = self.definitions.iter();
        all.filter(|it| site.harness.state().service(&it.id).is_none()).cloned().collect()
    }

    /// Starts a release with the services that were removed.
    fn deploy(&mut self, site: &mut Site) -> Result<(), Violation> {
        let services = self.absent(site);
        if services.is_empty() {
            return Ok(());
        }
        let request = releases::Request { services, ..releases::Request::default() };
        let proposal = Proposal::new(path(GROUP), Kind::Up, request);
        let result = send(site, &Command::StartRelease(Box::new(proposal)))?;
        site.note(format_args!("up: {result:?}"));
        self.contract.observe(site)
    }

    /// Does what only a person can: gives up lost hosts, restores lost and outdated volumes, and then returns to the original project.
    pub(super) fn clean_up(&mut self, site: &mut Site) -> Result<(), Violation> {
        reactivate(site);
        for agent in site.harness.cluster().agents.clone().keys().copied() {
            if site.hosts.iter().all(|host| host.agent != Some(agent)) {
                site.harness.call(MarkGone { agent });
            }
        }
        for project in [GROUP, COPY] {
            if operator::is_at_rest(site) {
                self.submit(site, &Request::RestoreLost(project), None)?;
            }
        }
        let older = outdated(site.harness.state(), site.harness.host.view());
        if let Some((record, _)) = older.first().filter(|_| operator::is_at_rest(site)) {
            self.submit(site, &Request::Restore(record.service.to_string()), None)?;
        }
        if !site.harness.state().operations.running.is_empty() {
            Ok(())
        } else if has_copy(site) {
            self.submit(site, &Request::purge(COPY), None)
        } else {
            self.deploy(site)
        }
    }

    pub(super) fn is_done(&self, site: &Site) -> bool {
        site.harness.state().operations.running.is_empty()
            && !has_copy(site)
            && self.absent(site).is_empty()
    }
}

fn has_copy(site: &Site) -> bool {
    site.harness.state().project_services(&path(COPY)).next().is_some()
        || site.units().iter().flat_map(|unit| &unit.parts).any(|part| part.is_under(COPY))
}

/// Reactivates the agents whose drains have ended.
fn reactivate(site: &mut Site) {
    for agent in site.harness.cluster().agents.clone().values() {
        if agent.deactivated
            && !agent.is_draining()
            && site.harness.state().operations.drain_of(agent.id).is_none()
        {
            site.note(format_args!("reactivate {:?}", agent.id));
            site.harness.call(Reactivate { agent: agent.id });
        }
    }
}
