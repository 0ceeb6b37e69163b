//! Finds the service, group or job that a command names.

use std::str::FromStr;

use event_log::Unknown;
use routes::types::{Job, JobSummary, Jobs, Service, ServiceSummary, Services};
use task_logs::api::Query;

use super::unlisted;
use crate::client::{Leader, ServiceError, Watch};

/// An absolute service id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceId(pub(crate) String);

impl FromStr for ServiceId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_matches('/');
        if text.is_empty() || text.split('/').any(|it| matches!(it, "." | "..")) {
            return Err("expected a service id such as web or /prod/web");
        }
        Ok(Self(format!("/{text}")))
    }
}

/// What an id names.
#[derive(Debug)]
pub(crate) enum Target {
    Service(Box<Service>),
    /// The services below a group.
    Group(Vec<ServiceSummary>),
}

impl ServiceId {
    /// Reads the service's details, or fails with the names that are similar.
    pub(crate) async fn find(&self, leader: &Leader) -> anyhow::Result<Service> {
        match self.resolve(leader).await? {
            Target::Service(service) => Ok(*service),
            Target::Group(members) => {
                let example = members.first().map_or("", |it| &it.id);
                anyhow::bail!("{} is a group; name one of its services, such as {example}", self.0)
            }
        }
    }

    /// Like [`Self::find`], but also accepts a group that has services.
    pub(crate) async fn resolve(&self, leader: &Leader) -> anyhow::Result<Target> {
        match leader.call(routes::SERVICE.at(&self.0)).await {
            Err(error) if ServiceError::is_not_found(&error) => {}
            found => return found.map(|service| Target::Service(Box::new(service))),
        }
        let all = leader.call(routes::SERVICES).await?;
        let prefix = format!("{}/", self.0);
        let members: Vec<_> =
            all.services.iter().filter(|it| it.id.starts_with(&prefix)).cloned().collect();
        if !members.is_empty() {
            return Ok(Target::Group(members));
        }
        let near = event_log::near(&self.0, all.services.iter().map(|it| it.id.as_str()));
        Err(unlisted::unknown(leader, "service", &self.0, near).await.into())
    }
}

/// Lists at least the services whose id starts with `prefix`. A caching client gets their details in the same response.
pub(crate) async fn list_services(
    leader: &Leader,
    prefix: &str,
) -> anyhow::Result<Vec<ServiceSummary>> {
    let Services { services, details } = leader
        .call(routes::SERVICES.query("prefix", &prefix).query("details", &leader.is_caching()))
        .await?;
    for service in &details {
        leader.preload(&routes::SERVICE.at(&service.summary.id), service);
    }
    Ok(services)
}

/// Like [`list_services`], for jobs.
pub(crate) async fn list_jobs(leader: &Leader, prefix: &str) -> anyhow::Result<Vec<JobSummary>> {
    let Jobs { jobs, details } = leader
        .call(routes::JOBS.query("prefix", &prefix).query("details", &leader.is_caching()))
        .await?;
    for job in &details {
        leader.preload(&routes::JOB.at(&job.summary.name).query("brief", &false), job);
    }
    Ok(jobs)
}

/// Reads a job's details, if it exists.
pub(crate) async fn job_if_any(leader: &Leader, name: &str) -> anyhow::Result<Option<Job>> {
    read_job(leader, name, false).await
}

/// Like [`job_if_any`], without the attempts of arrays.
pub(crate) async fn brief_job_if_any(leader: &Leader, name: &str) -> anyhow::Result<Option<Job>> {
    read_job(leader, name, true).await
}

/// Like [`job`], without the attempts of arrays.
pub(crate) async fn brief_job(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    match brief_job_if_any(leader, name).await? {
        Some(found) => Ok(found),
        None => job(leader, name).await,
    }
}

/// Watches a job, without the attempts of arrays.
pub(crate) fn watch_job(leader: &Leader, name: &str) -> Watch<Job> {
    leader.watch(routes::JOB.at(name).query("brief", &true))
}

async fn read_job(leader: &Leader, name: &str, is_brief: bool) -> anyhow::Result<Option<Job>> {
    // Other names would select another route.
    if name.is_empty() || name.contains('/') {
        return Ok(None);
    }
    match leader.call(routes::JOB.at(name).query("brief", &is_brief)).await {
        Err(error) if ServiceError::is_not_found(&error) => Ok(None),
        found => found.map(Some),
    }
}

/// Reads a job's details, or fails with the names that are similar.
pub(crate) async fn job(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    if let Some(job) = job_if_any(leader, name).await? {
        return Ok(job);
    }
    let all = leader.call(routes::JOBS).await?;
    let near = event_log::near(name, all.jobs.iter().map(|it| it.name.as_str()));
    Err(unlisted::unknown(leader, "job", name, near).await.into())
}

/// Returns the workloads of a log query for a service, job, framework, application or namespace. A leading slash excludes jobs.
pub(crate) fn patterns(name: &str) -> Vec<String> {
    let path = name.trim_matches('/');
    let mut patterns = vec![format!("/{path}"), format!("/{path}/")];
    patterns.extend(task_usage::names::framework_named(path));
    if !name.starts_with('/') {
        let job = path.replace('/', ".");
        patterns.extend([format!("{job}.*"), job]);
    }
    patterns
}

/// Returns the error for a name whose query selects no listed workload.
pub(crate) async fn unknown_in(
    leader: &Leader,
    name: &str,
    query: &Query,
) -> anyhow::Result<Option<Unknown>> {
    let services =
        leader.call(routes::SERVICES).await?.services.into_iter().map(|service| service.id);
    let jobs = leader.call(routes::JOBS).await?.jobs.into_iter().map(|job| job.name);
    let listed: Vec<String> = services.chain(jobs).collect();
    if listed.iter().any(|workload| query.has_workload(workload)) {
        return Ok(None);
    }
    let near =
        event_log::near(name, listed.iter().map(|workload| workload.trim_start_matches('/')));
    Ok(Some(Unknown {
        what: "service or job",
        name: name.into(),
        place: "in this cluster".into(),
        near,
    }))
}
