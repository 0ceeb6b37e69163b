//! `mesolith top`: what instances use now, or used in a period.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use serde::Serialize;
use task_samples::api::{POINTS_MAX, Reservation, Sample, Series, Usage};
use task_samples::recommendation::recommend;

use super::{Masters, block_on, details};
use crate::say::say;
use crate::table::{self, Row, or_dash};
use crate::times;

/// The period without `--since`.
const RECENT_MS: u64 = 30_000;
/// The period of `--steps` without `--since`.
const STEPS_MS: u64 = 3_600_000;
/// The period that recommendations are based on without `--since`, and its number of steps.
const HISTORY_MS: u64 = 86_400_000;
const HISTORY_STEPS: u64 = 96;
const MISSING_LISTED_MAX: usize = 5;

const EXAMPLES: &str = "\
CPUS, MEMORY and DISK are means. PEAK and LIMIT are the highest of any one instance. ERRORS are the
requests through the ingress with a 5xx status. THROTTLED is the share of CPU periods in which a
limit paused an instance. Agents keep a week, also of deleted services.
RESERVED is the CPUs and memory that are allocated now, without borrowed idle CPUs. RECOMMENDED is
what one instance should reserve, judging by its workload's last day, or by the period of --since.

Examples:
  mesolith top                              # the last 30 seconds
  mesolith top shop --since 12h --sort oom  # including the instances that have ended
  mesolith top shop/web --since 2d --steps  # a leak or a spike?
  mesolith top --host node5 --until 03:10 --sort disk";

/// Show the CPU, memory, disk, OOM kills and request errors of instances, now or in the last week
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Top {
    #[command(flatten)]
    masters: Masters,

    /// Only this service, job, framework, application, namespace, task or host
    name: Option<String>,

    /// Only this agent, by hostname or id. Requests are counted on the ingress host that received them
    #[arg(long)]
    host: Option<String>,

    /// Start of the period: an age such as 12h, or a time in UTC [default: 30s before its end, or 1h with --steps]
    #[arg(long, value_name = "TIME", value_parser = times::since)]
    since: Option<u64>,

    /// End of the period [default: now]
    #[arg(long, value_name = "TIME", value_parser = times::end)]
    until: Option<times::End>,

    /// What one row adds up
    #[arg(long, default_value = "instance", value_parser = ["instance", "workload", "host"])]
    by: String,

    /// The column to sort by, largest first
    #[arg(long, value_enum, default_value_t = Order::Memory)]
    sort: Order,

    /// Print the total over time, in at most this many rows [default: 24]
    #[arg(long, value_name = "NUMBER", num_args = 0..=1, default_missing_value = "24", conflicts_with_all = ["by", "sort"],
          value_parser = clap::value_parser!(u64).range(1..=POINTS_MAX))]
    steps: Option<u64>,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    #[value(alias = "cpu")]
    Cpus,
    #[value(alias = "mem")]
    Memory,
    Disk,
    Oom,
    Errors,
}

#[derive(Serialize)]
struct Line<'a> {
    instance: &'a str,
    workload: &'a str,
    /// Empty for services and jobs.
    framework: &'a str,
    hostname: &'a str,
    #[serde(flatten)]
    sample: &'a Sample,
    reserved: Option<Reservation>,
    recommended: Option<Reservation>,
}

impl Row for Line<'_> {
    const HEADINGS: &'static [&'static str] = &[
        "TASK",
        "WORKLOAD",
        "HOST",
        "CPUS",
        "MEMORY",
        "RESERVED",
        "RECOMMENDED",
        "PEAK",
        "LIMIT",
        "DISK",
        "OOM",
        "REQUESTS",
        "ERRORS",
        "THROTTLED",
    ];

    fn cells(&self) -> Vec<String> {
        let owner = if self.workload.is_empty() { self.framework } else { self.workload };
        let names = [self.instance, owner, self.hostname].map(or_dash);
        let amounts = [self.reserved, self.recommended].map(|amounts| {
            amounts.map_or_else(
                || "-".into(),
                |amounts| reservation(amounts, !self.workload.is_empty()),
            )
        });
        let figures = self.sample.cells();
        [&names[..], &figures[1..3], &amounts[..], &figures[3..]].concat()
    }
}

impl Row for Sample {
    const HEADINGS: &'static [&'static str] = &[
        "TIME",
        "CPUS",
        "MEMORY",
        "PEAK",
        "LIMIT",
        "DISK",
        "OOM",
        "REQUESTS",
        "ERRORS",
        "THROTTLED",
    ];

    fn cells(&self) -> Vec<String> {
        let known = |bytes: u64| (bytes > 0).then_some(bytes);
        let sizes = [
            self.memory_bytes,
            known(self.memory_peak_bytes),
            known(self.memory_limit_bytes),
            self.disk_bytes,
        ];
        let cpus = self.cpus.map_or_else(|| "-".into(), |it| format!("{it:.2}"));
        let mut cells = vec![details::time(self.time as f64 / 1000.0), cpus];
        cells.extend(sizes.map(|it| it.map_or_else(|| "-".into(), size)));
        cells.extend([self.oom_kills, self.requests, self.errors].map(|it| it.to_string()));
        cells.push(
            self.throttled.map_or_else(|| "-".into(), |share| format!("{:.0}%", 100.0 * share)),
        );
        cells
    }
}

/// Formats a reservation as `0.5/128MB`, or that of a workload's three instances as `3*0.5/128MB`.
fn reservation(
    Reservation { instances, cpus, memory_bytes }: Reservation,
    is_workload: bool,
) -> String {
    let count = if is_workload { instances.max(1) } else { 1 };
    let each = format!(
        "{}/{}MB",
        (cpus * 1000.0 / f64::from(count)).round() / 1000.0,
        (memory_bytes / u64::from(count)) >> 20
    );
    if count > 1 { format!("{count}*{each}") } else { each }
}

/// Rounds a size to a form that flags accept.
fn size(bytes: u64) -> String {
    let units = [("TB", 40_u32), ("GB", 30), ("MB", 20)];
    let (unit, bits) = units.into_iter().find(|(_, bits)| bytes >> bits > 0).unwrap_or(("KB", 10));
    let number = bytes as f64 / (1_u64 << bits) as f64;
    format!("{number:.*}{unit}", usize::from(number < 10.0 && bits > 10))
}

impl Order {
    fn key(self, sample: &Sample) -> u64 {
        match self {
            Self::Cpus => (sample.cpus.unwrap_or(0.0) * 1000.0) as u64,
            Self::Memory => sample.memory_bytes.unwrap_or(0).max(sample.memory_peak_bytes),
            Self::Disk => sample.disk_bytes.unwrap_or(0),
            Self::Oom => sample.oom_kills,
            Self::Errors => sample.errors,
        }
    }
}

impl Top {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let (by, last) =
            if self.steps.is_some() { ("total", STEPS_MS) } else { (&*self.by, RECENT_MS) };
        let (by, points) = (by.to_owned(), self.steps.unwrap_or(1));
        let mut usage = block_on(self.read(&by, last, points)).context("cannot read the usage")?;
        // As in `why`, a name that selects no workload can be a host's.
        if usage.series.is_empty() && self.host.is_none() && self.name.is_some() {
            std::mem::swap(&mut self.name, &mut self.host);
            match block_on(self.read(&by, last, points)) {
                Ok(of_host) => usage = of_host,
                Err(_) => std::mem::swap(&mut self.name, &mut self.host),
            }
        }
        warn_of_gaps(&usage);
        if self.steps.is_some() {
            let samples = usage.series.first().map_or(&[][..], |it| &it.samples);
            table::print(samples, self.json.is_set)?;
        } else {
            let (mut lines, recommendations) = (Vec::new(), self.recommendations(&usage));
            for Series { framework, workload, instance, hostname, samples, reserved, .. } in
                &usage.series
            {
                lines.extend(samples.first().map(|sample| Line {
                    instance,
                    workload,
                    framework,
                    hostname,
                    sample,
                    reserved: *reserved,
                    recommended: recommendations.get(workload).copied(),
                }));
            }
            lines.sort_by_key(|it| Reverse(self.sort.key(it.sample)));
            table::print(&lines, self.json.is_set)?;
        }
        if usage.series.is_empty() {
            ensure!(
                usage.missing.is_empty(),
                "cannot read the usage: no agent that responded has samples"
            );
            let subject = self.name.map_or_default(|it| format!(" of '{it}'"));
            say(&format!(
                "no samples{subject} in this period; agents take one every ten seconds, and --since looks further back"
            ));
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Reads the history of the listed workloads. Without it, the other columns are still printed.
    fn recommendations(&self, listed: &Usage) -> BTreeMap<String, Reservation> {
        if listed.series.iter().all(|series| series.workload.is_empty()) {
            return BTreeMap::new();
        }
        let cause = match block_on(self.read("workload", HISTORY_MS, HISTORY_STEPS)) {
            Ok(history) if history.truncated => "too many workloads match; give a name".to_owned(),
            Ok(history) => {
                let named = history.series.into_iter().filter(|series| !series.workload.is_empty());
                return named
                    .filter_map(|series| Some((series.workload, recommend(&series.samples)?)))
                    .collect();
            }
            Err(error) => format!("{error:#}"),
        };
        say(&format!("warning: cannot recommend reservations: {cause}"));
        BTreeMap::new()
    }

    async fn read(&self, by: &str, last: u64, points: u64) -> anyhow::Result<Usage> {
        let mut route =
            routes::USAGE.query("by", &by).query("last", &last).query("points", &points);
        let until = self.until.map(|end| end.after(self.since));
        let [since, until] = [self.since, until].map(|it| it.as_ref().map(u64::to_string));
        for (name, value) in
            [("name", &self.name), ("host", &self.host), ("since", &since), ("until", &until)]
        {
            if let Some(value) = value {
                route = route.query(name, value);
            }
        }
        self.masters.leader().call(route).await
    }
}

fn warn_of_gaps(usage: &Usage) {
    for missing in usage.missing.iter().take(MISSING_LISTED_MAX) {
        say(&format!(
            "warning: the samples of {} are missing: {}",
            missing.hostname, missing.cause
        ));
    }
    if usage.missing.len() > MISSING_LISTED_MAX {
        say(&format!(
            "warning: those of {} more agents are missing",
            usage.missing.len() - MISSING_LISTED_MAX
        ));
    }
    if usage.truncated {
        say(
            "warning: too many instances match, and some are omitted; give a name, or use --by workload",
        );
    }
}
