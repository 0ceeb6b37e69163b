//! Limits the history to the namespaces of a member. Whatever names no namespace, or also another one, is hidden.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::namespaces::{prefix_of, prefix_of_job, prefix_of_task};
use protocol::access::Rights;
use statemachine::Time;
use statemachine::framework::Tenant;
use task_usage::names::is_framework;

use crate::facts::{Fact, Facts};
use crate::line::Line;
use crate::moment;
use crate::states::States;

/// The namespaces of a client that may not view everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tenancy {
    /// When each was created. What happened before belongs to an earlier owner of the name.
    namespaces: BTreeMap<String, Time>,
    /// The namespaces that the client operates.
    operated: BTreeSet<String>,
    /// The built-in scheduler's id. Another framework can give its tasks any id.
    framework: Option<String>,
    /// The ids of the namespaces' own frameworks. Everything about those is visible.
    frameworks: BTreeSet<String>,
    /// The namespaces' deployments, whose later events name no service.
    deployments: BTreeSet<String>,
}

/// Returns the namespace that the id of a service or the name of a job selects.
fn namespace_of(workload: &str) -> Option<&str> {
    if workload.starts_with('/') { Some(prefix_of(workload)) } else { prefix_of_job(workload) }
}

impl Tenancy {
    /// Collects a client's memberships.
    pub fn of(rights: &Rights, newest: &States) -> Self {
        let namespaces = rights
            .namespaces()
            .map(|(name, _)| (name.to_owned(), Time(rights.creation_time(name))));
        let framework =
            newest.scheduler.framework.and_then(|id| newest.cluster.frameworks.get(&id));
        let framework = framework.map(|it| it.wire_id.to_string());
        let operated = rights
            .namespaces()
            .filter(|(_, is_operator)| *is_operator)
            .map(|(name, _)| name.to_owned())
            .collect();
        let mut tenancy = Self {
            namespaces: namespaces.collect(),
            operated,
            framework,
            frameworks: BTreeSet::new(),
            deployments: BTreeSet::new(),
        };
        tenancy.add_frameworks(&newest.cluster);
        tenancy.add_deployments(&newest.scheduler);
        tenancy
    }

    fn add_frameworks(&mut self, state: &statemachine::State) {
        let removed = state.completed_frameworks.iter().map(|removed| &removed.framework);
        for framework in state.frameworks.values().chain(removed) {
            let is_own = |it: &Tenant| self.namespaces.get(&*it.namespace) == Some(&it.created_at);
            if framework.tenant().is_some_and(is_own) {
                self.frameworks.insert(framework.wire_id.to_string());
            }
        }
    }

    /// Returns whether the framework with an id belongs to one of the namespaces.
    pub fn has_framework(&self, id: &str) -> bool {
        self.frameworks.contains(id)
    }

    pub(crate) fn add_deployments(&mut self, state: &scheduler_core::State) {
        for deployment in state.deployments.values().chain(&state.finished) {
            let mut actions = deployment.actions().peekable();
            if actions.peek().is_some()
                && actions.all(|it| self.owns(it.service.as_str(), deployment.version))
            {
                self.deployments.insert(deployment.id.to_string());
            }
        }
    }

    /// Iterates over the names of the namespaces.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.namespaces.keys().map(String::as_str)
    }

    /// Returns the id of the framework that runs the namespaces' tasks.
    pub fn framework(&self) -> Option<&str> {
        self.framework.as_deref()
    }

    /// Returns whether a service, group or job belonged to one of the namespaces at a time.
    pub fn owns(&self, workload: &str, at: Time) -> bool {
        namespace_of(workload)
            .and_then(|it| self.namespaces.get(it))
            .is_some_and(|created| *created <= at)
    }

    /// Returns whether the client operates the namespace of a service or job.
    pub fn operates(&self, workload: &str) -> bool {
        namespace_of(workload).is_some_and(|name| self.operated.contains(name))
    }

    /// Returns whether the client may view an item of the state at a time.
    pub fn takes_item(&self, facts: &Facts, at: Time) -> bool {
        self.judge("", facts, &moment::text(at)) == Some(true)
    }

    /// Returns whether the client may view a line. Lines must be passed in order.
    pub fn takes(&mut self, line: &Line) -> bool {
        let fact = |name| line.facts.get(name).map(Fact::to_string);
        if line.event == "SchedulerRegistered" {
            self.framework = fact("framework_id");
        }
        let time = line.time.as_deref().unwrap_or_default();
        if matches!(&*line.event, "FrameworkSubscribed" | "FrameworkAdopted")
            && fact("namespace").is_some_and(|name| self.had(&name, time))
        {
            self.frameworks.extend(fact("framework_id"));
        }
        let verdict = self.judge(&line.event, &line.facts, time);
        if line.event == "DeploymentStarted" && verdict == Some(true) {
            self.deployments.extend(fact("deployment"));
        }
        verdict
            .unwrap_or_else(|| fact("deployment").is_some_and(|it| self.deployments.contains(&it)))
    }

    /// Returns whether a namespace was the client's at a time. Formatted times have one length, so they compare as text.
    fn had(&self, namespace: &str, time: &str) -> bool {
        self.namespaces
            .get(namespace)
            .is_some_and(|created| time >= moment::text(*created).as_str())
    }

    /// Returns `None` if the facts name no workload.
    fn judge(&self, event: &str, facts: &Facts, time: &str) -> Option<bool> {
        let all = || {
            let facts = facts.0.iter();
            facts.flat_map(|(name, fact)| fact.texts().iter().map(move |it| (&**name, it.as_str())))
        };
        // The ids of a framework's own tasks name no namespace.
        let names_framework = all().any(|(name, text)| match name {
            "framework_id" | "framework_ids" => self.has_framework(text),
            "service" => is_framework(text),
            _ => false,
        });
        let mut verdict = None;
        for (name, text) in all() {
            let namespace = match name {
                "framework_id" | "framework_ids" if self.has_framework(text) => {
                    verdict = Some(true);
                    continue;
                }
                "task_id" | "task_ids" if names_framework => continue,
                "framework_id" | "framework_ids" if names_framework => None,
                "service" | "services" | "group" | "job" | "objects" => namespace_of(text),
                "claimant" => text.split_once(' ').and_then(|it| namespace_of(it.1)),
                "task_id" | "task_ids" => prefix_of_task(text),
                "namespace" => Some(text),
                "name" if event.starts_with("Secret") => text.split_once('/').map(|it| it.0),
                "framework_id" if self.framework() != Some(text) => None,
                _ => continue,
            };
            if !namespace.is_some_and(|namespace| self.had(namespace, time)) {
                return Some(false);
            }
            verdict = Some(true);
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_names_nothing_but_the_namespace_is_visible() {
        let namespaces = [("shop".to_owned(), Time(5))].into();
        let tenancy = Tenancy {
            namespaces,
            operated: BTreeSet::new(),
            framework: Some("own".into()),
            frameworks: ["dask".to_owned()].into(),
            deployments: BTreeSet::new(),
        };
        for (facts, at, expected) in [
            ("service=/shop/web", 5, true),
            ("service=/shop/web", 4, false),
            ("service=/shopping/web", 5, false),
            ("job=shop.report", 5, true),
            ("job=shop", 5, false),
            ("task_id=shop_web.instance-1,framework_id=own", 5, true),
            ("task_id=shop_web.instance-1,framework_id=other", 5, false),
            ("task_ids=shop_web.instance-1,claimant=service /bank/web", 5, false),
            ("agent_id=S0", 5, false),
            ("task_id=worker,framework_id=dask", 5, true),
            ("task_id=worker,framework_id=other", 5, false),
            ("framework_ids=dask,agent_ids=S0", 5, true),
            ("framework_ids=dask,framework_ids=own", 5, false),
            ("framework_ids=dask,task_ids=worker,claimant=service /bank/web", 5, false),
            ("service=/shop/framework:dask,task_id=worker", 5, true),
            ("service=/bank/framework:dask,task_id=worker", 5, false),
        ] {
            let pairs = facts.split(',').filter_map(|it| it.split_once('='));
            let parsed =
                Facts(pairs.map(|(name, text)| (name.into(), Fact::Text(text.into()))).collect());
            assert_eq!(tenancy.takes_item(&parsed, Time(at)), expected, "{facts} at {at}");
        }
    }
}
