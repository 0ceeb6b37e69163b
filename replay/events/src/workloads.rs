//! Filters events and items by service and job.

use crate::facts::{Fact, Facts};
use crate::filter::Field;
use crate::suggest::{Unknown, near};

/// Services, groups of services and jobs, of which any may match. The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkloadFilter {
    services: Vec<String>,
    jobs: Vec<String>,
}

impl WorkloadFilter {
    /// Selects services or groups by id, with or without the leading slash, and jobs by name.
    pub fn new<'a>(
        services: impl IntoIterator<Item = &'a str>,
        jobs: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        Self {
            services: services.into_iter().map(|it| format!("/{}", it.trim_matches('/'))).collect(),
            jobs: jobs.into_iter().map(str::to_owned).collect(),
        }
    }

    /// Returns whether it selects everything.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && self.jobs.is_empty()
    }

    /// Returns its query parameters.
    pub fn parameters(&self) -> impl Iterator<Item = (&'static str, String)> {
        let services = self.services.iter().map(|it| ("service", it.clone()));
        services.chain(self.jobs.iter().map(|it| ("job", it.clone())))
    }

    /// Returns whether the facts of an event or an item name a selected workload.
    pub fn takes(&self, facts: &Facts) -> bool {
        let texts = |name| facts.get(name).map_or(&[][..], Fact::texts);
        let mut services = ["service", "services", "group", "objects"].into_iter().flat_map(texts);
        let is_claimant = |it: &String| match it.split_once(' ') {
            Some(("service", id)) => self.has_service(id),
            Some(("job", name)) => self.has_job(name),
            _ => false,
        };
        self.is_empty()
            || services.any(|it| self.has_service(it))
            || texts("job").iter().chain(texts("objects")).any(|it| self.has_job(it))
            || texts("claimant").iter().any(is_claimant)
    }

    /// Like [`Self::takes`], but also recognizes the ids of the workloads' tasks.
    pub fn takes_with_tasks(&self, facts: &Facts) -> bool {
        let mut owners = Field::Task.named(facts).filter_map(task_usage::names::workload_of);
        self.takes(facts) || owners.any(|it| self.has_service(&it) || self.has_job(&it))
    }

    /// Reports the first name that is not among the given services and jobs.
    pub fn unknown(&self, services: &[String], jobs: &[String], place: &str) -> Option<Unknown> {
        let service =
            self.services.iter().find(|asked| !services.iter().any(|it| is_within(it, asked)));
        let job =
            || self.jobs.iter().find(|asked| !jobs.contains(asked)).map(|it| ("job", it, jobs));
        let (what, name, known) = service.map(|it| ("service", it, services)).or_else(job)?;
        let near = near(name, known.iter().map(String::as_str));
        Some(Unknown { what, name: name.clone(), place: place.to_owned(), near })
    }

    pub fn has_service(&self, id: &str) -> bool {
        self.services.iter().any(|asked| is_within(id, asked))
    }

    pub fn has_job(&self, name: &str) -> bool {
        self.jobs.iter().any(|asked| asked == name)
    }
}

fn is_within(id: &str, group: &str) -> bool {
    id.strip_prefix(group)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || group == "/")
}

/// Returns a service's id, or a job's name in that form: `/shop/report` for `shop.report`.
pub fn path_of(workload: &str) -> String {
    if workload.starts_with('/') {
        workload.to_owned()
    } else {
        format!("/{}", workload.replace('.', "/"))
    }
}
