//! `mesolith job run`: defines a job from flags.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use routes::types::{DefineJobs, SubmitRun};
use scheduler_admission::definition::{JobDefinition, Timetable};
use scheduler_core::template::{Amount, Container, Resources, Seconds, Template};
use serde::de::DeserializeOwned;

use super::apply::print;
use super::control::attend;
use super::target::find_if_any;
use crate::client::Leader;
use crate::verbs::definitions::network::NetworkFlag;
use crate::verbs::definitions::{
    ContentFlags, amount, container, megabytes, number, pair, placement, seconds,
};

/// Create or replace a job without a file
///
/// With --schedule, --after or --no-start, it prints the next run times and returns. Otherwise the job runs once, now: the command
/// waits for it, and exits with its task's exit code. A failed array exits with 1.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Define {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Cron expression such as '30 2 * * *' or @hourly, or ISO 8601 interval such as R//PT10M
    #[arg(long, conflicts_with = "after")]
    schedule: Option<String>,

    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "schedule")]
    time_zone: Option<String>,

    /// Run whenever all of these jobs have succeeded; repeatable
    #[arg(long, value_name = "JOB", value_delimiter = ',')]
    after: Vec<String>,

    /// What a scheduled time does while an earlier run is active [default: skip]
    #[arg(long, value_parser = ["skip", "queue", "replace", "allow"])]
    overlap: Option<String>,

    /// Which scheduled times run after an outage of the masters [default: latest]
    #[arg(long, value_parser = ["skip", "latest", "all"])]
    missed: Option<String>,

    /// Maximum number of runs that execute at a time; the others wait in order [default: 1, or any with --overlap allow]
    #[arg(long, value_name = "NUMBER")]
    concurrent_runs: Option<u32>,

    /// Declare a parameter with its default, or a required one. Tasks get it in `MESOLITH_PARAM_NAME`; repeatable
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    param: Vec<String>,

    /// Number of tasks per run; each gets its index in `MESOLITH_JOB_INDEX`
    #[arg(long, value_name = "NUMBER")]
    count: Option<u32>,

    /// Maximum number of a run's tasks at a time [default: all]
    #[arg(long, value_name = "NUMBER")]
    parallelism: Option<u32>,

    /// How often a failed task runs again [default: 2, or 0 for a job that runs now]
    #[arg(long, value_name = "NUMBER")]
    retries: Option<u32>,

    /// Do not retry a task that exits with this code; repeatable
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    no_retry_exit_code: Vec<u8>,

    /// Start all tasks of a run together, and repeat all if one fails; they get their peers in
    /// `MESOLITH_GANG_PEERS`
    #[arg(long, conflicts_with = "parallelism")]
    gang: bool,

    /// Let a gang succeed, and kill its other tasks, once rank 0 has exited with 0
    #[arg(long, requires = "gang")]
    end_with_leader: bool,

    /// Use only idle capacity, including CPUs that services have reserved and other roles' guarantees. A task yields to all
    /// other work, and then runs again without using a retry
    #[arg(long)]
    preemptible: bool,

    /// Stop a run once this many indexes have failed
    #[arg(long, value_name = "NUMBER")]
    max_failures: Option<u32>,

    /// Delay before the first retry [default: the master's --failure-retry]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    retry_delay: Option<Seconds>,

    /// Growth of the delay with each further retry [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = number)]
    retry_factor: Option<f64>,

    /// Kill a task after this long, and count it as failed
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    time_limit: Option<Seconds>,

    /// Higher priorities are placed first, and can evict tasks in preemptible roles [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: Option<i32>,

    /// CPUs per task
    #[arg(long, default_value = "0.1", value_parser = amount)]
    cpus: Amount,

    /// Memory per task, in MB or with a unit
    #[arg(long, value_name = "SIZE", default_value = "128", value_parser = megabytes)]
    mem: Amount,

    /// Disk space per task, in MB or with a unit
    #[arg(long, value_name = "SIZE", default_value = "0", value_parser = megabytes)]
    disk: Amount,

    /// GPUs per task
    #[arg(long)]
    gpus: Option<u32>,

    /// Network bandwidth per task, in Mbit/s: allocated from the agent's `network_bandwidth`, and its limit in each direction
    #[arg(long, value_name = "MBITS", value_parser = crate::verbs::definitions::positive_amount)]
    bandwidth: Option<Amount>,

    /// Docker or OCI image; without a command, its entrypoint runs
    #[arg(long)]
    image: Option<String>,

    /// Environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,

    #[command(flatten)]
    contents: ContentFlags,

    #[command(flatten)]
    inputs: super::inputs::InputFlags,

    /// Placement constraint, such as `rack:LIKE:a.*`; repeatable
    #[arg(long, value_name = "FIELD:OPERATOR[:VALUE]")]
    constraint: Vec<String>,

    /// Role of the resources [default: the master's --services-role]
    #[arg(long)]
    role: Option<String>,

    /// Unix user that runs the command [default: the agent's]
    #[arg(long)]
    user: Option<String>,

    #[command(flatten)]
    network: NetworkFlag,

    /// Print the number of the run instead of waiting for it
    #[arg(long, short)]
    detach: bool,

    /// Only define the job, for `job start`
    #[arg(long, conflicts_with = "detach")]
    no_start: bool,

    /// Print the next run times and whether the tasks fit, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Shell text, or a program with its arguments. Words such as `&&` and `$HOME` keep their meaning in the shell
    #[arg(last = true, value_name = "COMMAND", required_unless_present = "image")]
    command: Vec<String>,
}

impl Define {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let earlier = find_if_any(leader, &self.name).await.ok().flatten();
        if let Some(job) = earlier.as_ref().filter(|_| self.runs_now()) {
            anyhow::ensure!(
                job.summary.schedule.is_none() && job.summary.parents.is_empty(),
                "it has a schedule or parents, which this would remove; use `job start`, or another name"
            );
        }
        let mut body = DefineJobs { jobs: vec![self.definition()?] };
        if earlier.is_some_and(|job| job.summary.suspended) {
            body.jobs[0].suspended = true;
            let name = &self.name;
            crate::say::say(&format!("{name} stays suspended until `mesolith job resume {name}`"));
        }
        self.network.apply(leader, &mut body.jobs[0].template).await?;
        let mut files = self.contents.add_to(&mut body.jobs[0].template)?;
        self.inputs.add_to(&mut body.jobs[0], &mut files)?;
        if !files.is_empty() && !self.dry_run {
            leader.call(routes::DEFINE_JOBS.query("dryRun", &true).with(&body)).await?;
            files.upload(leader).await?;
        }
        if !self.runs_now() || self.dry_run {
            return print(
                &leader
                    .call(routes::DEFINE_JOBS.query("dryRun", &self.dry_run).with(&body))
                    .await?,
            );
        }
        let body = SubmitRun { job: body.jobs.remove(0), parameters: BTreeMap::new() };
        let started = leader.call(routes::SUBMIT_RUN.with(&body)).await?;
        attend(leader, &self.name, started, self.detach).await
    }

    fn runs_now(&self) -> bool {
        self.schedule.is_none() && self.after.is_empty() && !self.no_start
    }

    fn definition(&self) -> anyhow::Result<JobDefinition> {
        let Self { cpus, mem, disk, .. } = *self;
        let own = Container {
            user: self.user.clone().filter(|it| !it.is_empty()),
            resources: Resources {
                cpus,
                mem,
                disk,
                gpus: self.gpus.unwrap_or(0),
                bandwidth: self.bandwidth.unwrap_or_default(),
            },
            ..container(&self.command, self.image.as_deref(), &self.env)
        };
        let timetable = |expression| Timetable { expression, time_zone: self.time_zone.clone() };
        Ok(JobDefinition {
            name: self.name.clone(),
            template: Template { containers: vec![own], ..Template::default() },
            placement: placement(
                self.role.as_deref(),
                self.priority.unwrap_or(0),
                &self.constraint,
            )?,
            schedule: self.schedule.clone().map(timetable),
            parents: self.after.clone(),
            count: self.count,
            parallelism: self.parallelism,
            retries: self.retries.unwrap_or(if self.runs_now() { 0 } else { 2 }),
            retry_delay: self.retry_delay,
            retry_factor: self.retry_factor,
            time_limit: self.time_limit,
            overlap: word(self.overlap.as_deref())?,
            missed: word(self.missed.as_deref())?,
            parameters: self.param.iter().map(|it| parameter(it)).collect(),
            concurrent_runs: self.concurrent_runs,
            gang: self.gang,
            end_with_leader: self.end_with_leader,
            preemptible: self.preemptible,
            max_failures: self.max_failures,
            no_retry_exit_codes: self.no_retry_exit_code.iter().copied().collect(),
            ..JobDefinition::default()
        })
    }
}

fn parameter(text: &str) -> (String, Option<String>) {
    text.split_once('=').map_or((text.into(), None), |(name, it)| (name.into(), Some(it.into())))
}

/// Converts a flag's value to the enumeration of the same words.
fn word<T: DeserializeOwned>(text: Option<&str>) -> serde_json::Result<Option<T>> {
    serde_json::from_value(text.into())
}
