//! `mesolith compose ps` and `logs`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use compose::Names;
use futures::{StreamExt, TryStreamExt, stream};
use routes::types::{Failure, Job, Service, ServiceSummary};
use scheduler_core::template::Template;
use serde::Serialize;
use serde_json::json;

use super::earlier_logs::EarlierTasks;
use super::leftovers::warn_of_unused_data;
use super::list::{ListFlags, print_names};
use super::project::{Deployed, ProjectFlags};
use crate::client::{Leader, ServiceError};
use crate::table::{Row, or_dash};
use crate::verbs::logs::{Layout, LineFlags, Listed, POLL_INTERVAL, Reader};
use crate::verbs::{definitions, job};

/// Each of them needs a connection.
pub(super) const CONCURRENT_READS_MAX: usize = 32;

/// List the project's services and jobs
#[derive(Debug, Args)]
pub(super) struct Ps {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Print only the ids of the running tasks, which `mesolith task` takes
    #[arg(long, short)]
    quiet: bool,

    /// Print only the names of the services
    #[arg(long = "services", conflicts_with = "quiet")]
    names: bool,

    #[command(flatten)]
    output: ListFlags,
}

#[derive(Debug, Serialize)]
struct Line {
    service: String,
    image: String,
    /// That of the service, or of the job's latest run.
    state: String,
    /// The instances that serve, and the instances and tasks that have succeeded.
    ready: usize,
    desired: usize,
    hosts: BTreeSet<String>,
    /// The published ports and the routes.
    ports: Vec<String>,
    reason: Option<String>,
}

impl Row for Line {
    const HEADINGS: &'static [&'static str] =
        &["SERVICE", "IMAGE", "STATE", "READY", "HOSTS", "PORTS", "REASON"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.service.clone(),
            or_dash(self.image.split('@').next().unwrap_or_default()),
            self.state.clone(),
            format!("{}/{}", self.ready, self.desired),
            or_dash(&self.hosts.iter().map(String::as_str).collect::<Vec<_>>().join(",")),
            or_dash(&self.ports.join(",")),
            or_dash(self.reason.as_deref().unwrap_or_default()),
        ]
    }
}

/// Reads the details of the services and jobs that still exist.
pub(super) async fn details(
    leader: &Leader,
    deployed: &Deployed,
) -> anyhow::Result<(Vec<Service>, Vec<Job>)> {
    let services = deployed.services.iter().map(|it| async {
        match leader.call(routes::SERVICE.at(&it.id)).await {
            Err(error) if ServiceError::is_not_found(&error) => Ok(None),
            found => found.map(Some),
        }
    });
    let jobs = deployed.jobs.iter().map(|it| job::find_if_any(leader, &it.name));
    tokio::try_join!(existing(services), existing(jobs))
}

/// Runs reads at the same time, and returns their results in order.
async fn existing<T>(
    reads: impl Iterator<Item: Future<Output = anyhow::Result<Option<T>>>>,
) -> anyhow::Result<Vec<T>> {
    let found: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

fn ports(template: &Template) -> Vec<String> {
    let published = template.network.cluster().map_or(&[][..], |it| &it.published);
    let published = published.iter().map(|it| {
        let (address, protocol) = (if it.loopback { "127.0.0.1:" } else { "" }, json!(it.protocol));
        format!("{address}{}->{}/{}", it.port, it.target, protocol.as_str().unwrap_or_default())
    });
    let routes = template
        .routes
        .iter()
        .map(|it| format!("https://{}{}", it.host, it.path.as_deref().unwrap_or_default()));
    published.chain(routes).collect()
}

/// Returns what a service waits for, or else why the instances of its running deployment fail.
fn reason(service: &ServiceSummary) -> Option<String> {
    let is_current = |it: &&Failure| service.deployment.is_some() && it.version == service.version;
    let failure = service.last_failure.as_ref().filter(is_current);
    service.reason.clone().or_else(|| failure.map(|it| format!("last failure: {}", it.message)))
}

impl Ps {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let leader = &leader.caching();
        // The volumes fill the cache for the warnings.
        let volumes = async { Ok(leader.call(routes::VOLUMES).await.ok()) };
        let (deployed, _) =
            tokio::try_join!(Box::pin(flags.selected(leader, &self.services)), Box::pin(volumes))?;
        let (services, jobs) = details(leader, &deployed).await?;
        if self.quiet {
            let tasks = services.iter().flat_map(|it| &it.instances).flat_map(|it| &it.tasks);
            let attempts = jobs
                .iter()
                .flat_map(|it| &it.summary.runs)
                .flat_map(|it| it.tasks.iter().flatten());
            let all = tasks
                .map(|it| (&it.id, &it.state))
                .chain(attempts.map(|it| (&it.task_id, &it.state)));
            return print_names(
                all.filter(|(_, it)| it.as_deref() == Some("TASK_RUNNING"))
                    .map(|(id, _)| id.as_str()),
            );
        }
        let ids: Vec<&str> = services.iter().map(|it| it.summary.id.as_str()).collect();
        warn_of_unused_data(leader, &deployed.names.group(), &ids).await?;
        let services =
            services.into_iter().map(|Service { summary, template, instances, .. }| Line {
                reason: reason(&summary),
                service: deployed.names.of_service(&summary.id).unwrap_or_default().into(),
                image: summary.image.unwrap_or_default(),
                state: summary.state.to_string(),
                ready: summary.serving + summary.completed,
                desired: summary.desired,
                hosts: instances.into_iter().map(|it| it.host).collect(),
                ports: ports(&template),
            });
        let jobs = jobs.into_iter().map(|Job { summary, template, reason, .. }| {
            let run = summary.runs.iter().max_by_key(|it| it.number);
            Line {
                service: deployed.names.of_job(&summary.name).unwrap_or_default().into(),
                image: definitions::Outline::of(&template, "task").image,
                state: run.map_or(summary.state.clone(), |it| it.state.to_string()),
                ready: run.map_or(0, |it| it.succeeded as usize),
                desired: run.map_or(0, |it| it.count as usize),
                hosts: run
                    .iter()
                    .flat_map(|it| it.tasks.iter().flatten())
                    .filter_map(|it| it.host.clone())
                    .collect(),
                ports: Vec::new(),
                reason,
            }
        });
        let lines: Vec<_> = services.chain(jobs).collect();
        if self.names {
            print_names(lines.iter().map(|it| it.service.as_str()))
        } else {
            self.output.print(&lines)
        }
    }
}

/// Print the stdout and stderr of all instances, and of the latest run of each job
///
/// A line on stderr names each task. It includes those that have exited since the last update, and with --since, --until
/// or --grep all earlier ones.
#[derive(Debug, Default, Args)]
pub(super) struct Logs {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Keep printing, including the output of new instances
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,

    #[command(flatten)]
    lines: LineFlags,

    /// Has no effect: lines have no prefix
    #[arg(long = "no-log-prefix")]
    _no_prefix: bool,

    /// Has no effect: lines have no color
    #[arg(long = "no-color")]
    _no_color: bool,
}

impl Logs {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        self.print(leader, flags.names()?.0).await
    }

    pub(super) async fn follow(
        leader: &Leader,
        names: Names,
        services: &[String],
    ) -> anyhow::Result<ExitCode> {
        Self { services: services.to_vec(), follow: true, ..Self::default() }
            .print(leader, names)
            .await
    }

    async fn print(self, leader: &Leader, names: Names) -> anyhow::Result<ExitCode> {
        let mut reader = Reader::new(&self.lines, Layout::Headings, self.tail, self.follow);
        let mut earlier = EarlierTasks::new(self.tail.is_some());
        loop {
            let reads = &leader.caching();
            let deployed =
                Deployed::read(reads, names.clone(), None).await?.select(&self.services)?;
            let (services, jobs) = details(reads, &deployed).await?;
            let frameworks = services
                .iter()
                .map(|it| &it.framework_id)
                .chain(jobs.iter().map(|it| &it.framework_id));
            let framework = frameworks.flatten().next().map_or("", String::as_str);
            let runs =
                jobs.iter().filter_map(|it| it.summary.runs.iter().max_by_key(|it| it.number));
            let ids = services
                .iter()
                .map(|it| &it.summary.id)
                .chain(jobs.iter().map(|it| &it.summary.name));
            reader.query.workloads = ids.cloned().collect();
            let code = if self.lines.is_search() {
                reader.print_all(leader).await?
            } else {
                let mut tasks = earlier.with_current(leader, &services).await?;
                for run in runs {
                    let (ids, has_ended) =
                        (job::task_ids(run, None).into_iter(), run.ended_at.is_some());
                    tasks.extend(ids.map(|id| Listed {
                        id: id.to_owned(),
                        has_ended,
                        agent: None,
                    }));
                }
                reader.print_tasks(leader, framework, tasks).await?
            };
            if !self.follow {
                return Ok(code);
            }
            reader.print_for(leader, POLL_INTERVAL).await?;
        }
    }
}
