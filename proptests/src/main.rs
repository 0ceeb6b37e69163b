//! Command line of the simulation: runs seeds, a saved plan, or the mutation tests.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a tool for the terminal")]

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use mimalloc::MiMalloc;
use proptests::bug::{Bug, Hunt};
use proptests::placement::{openb, spread};
use proptests::shares::{Mix, Share, measure};
use proptests::volumes::operations;
use proptests::{
    Outcome, Plan, PlanError, Shape, failover, lending, run, shrink::shrink, tenants, violations,
    volumes,
};

/// The same allocator as in `mesolith`.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Simulate clusters under seeded crashes and partitions, and check invariants after every event.
#[derive(Debug, Parser)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent flag")]
struct Options {
    /// Number of seeds to run; with --bugs, the maximum per bug.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Run new seeds for this many hours.
    #[arg(long, value_parser = hours, conflicts_with = "seeds")]
    hours: Option<f64>,
    /// First seed; derived from the clock by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Masters per cluster: 1, 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = masters)]
    masters: u8,
    /// Agents per cluster.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=50))]
    agents: u8,
    /// Schedulers per cluster.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u8).range(1..=50))]
    schedulers: u8,
    /// Tasks that each scheduler must complete.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=1000))]
    tasks: u32,
    /// Also deploy and change services and jobs with the built-in scheduler.
    #[arg(long, conflicts_with_all = ["bugs", "plan"])]
    services: bool,
    /// Also run workloads with measured memory, bandwidth limits, a launch hook and lent capacity.
    #[arg(long, conflicts_with_all = ["bugs", "plan", "shares", "lending", "volumes", "spread", "openb"])]
    sharing: bool,
    /// Compare the shares of competing tenants with a model of DRF: in known mixes, with and without a planted bug,
    /// and in one mix for each seed.
    #[arg(long, conflicts_with_all = ["bugs", "bug", "plan", "services", "hours", "write"])]
    shares: bool,
    /// Lend idle CPUs and guarantees to preemptible jobs while their owners come and go. With --bugs, plant the bugs of lending.
    #[arg(long, conflicts_with_all = ["bug", "plan", "services", "shares", "volumes", "hours", "write"])]
    lending: bool,
    /// Drain the agents of two namespaces' frameworks, which refuse, hoard offers and crash. With --bugs, plant the bugs of tenants.
    #[arg(long, conflicts_with_all = ["bug", "plan", "services", "sharing", "shares", "lending", "volumes"])]
    #[arg(conflicts_with_all = ["operations", "failover", "spread", "openb", "hours", "write"])]
    tenants: bool,
    /// Move and restore volumes under faults, and check their contents. With --bugs, plant the bugs of transfers.
    #[arg(long, conflicts_with_all = ["bug", "plan", "services", "shares", "hours", "write"])]
    volumes: bool,
    /// Let two operators drain, remove, restore, copy and back up under faults, and compare each plan with what happens.
    /// With --bugs, plant the bugs of operations.
    #[arg(long, conflicts_with_all = ["bug", "plan", "services", "sharing", "shares", "lending"])]
    #[arg(conflicts_with_all = ["volumes", "failover", "spread", "openb", "hours", "write"])]
    operations: bool,
    /// Fail a database over under faults, and check its writers. With --bugs, plant the bugs of leases.
    #[arg(long, conflicts_with_all = ["bug", "plan", "services", "sharing", "shares", "lending"])]
    #[arg(conflicts_with_all = ["volumes", "spread", "openb", "hours", "write"])]
    failover: bool,
    /// Lose, maintain and add hosts, and check the spread of replicas. Also plants the bugs of placement.
    #[arg(long, conflicts_with_all = ["bugs", "bug", "plan", "services", "shares", "volumes", "hours", "write"])]
    spread: bool,
    /// Place the jobs of Alibaba's openb trace, whose files are in this directory, and print the allocated GPUs.
    #[arg(long, value_name = "DIRECTORY")]
    #[arg(conflicts_with_all = ["bugs", "bug", "plan", "services", "shares", "volumes", "spread", "hours", "write"])]
    openb: Option<PathBuf>,
    /// Plant each bug in turn, and report which invariant detects it and how quickly.
    #[arg(long, conflicts_with_all = ["hours", "plan", "write"])]
    bugs: bool,
    /// Plant this bug; with --bugs, test only this one.
    #[arg(long, value_name = "NAME")]
    bug: Option<Bug>,
    /// Run this plan file instead of generated plans.
    #[arg(long, conflicts_with_all = ["seeds", "hours", "seed", "masters", "agents", "schedulers", "tasks", "write"])]
    plan: Option<PathBuf>,
    /// Write the plan of --seed to this file for editing, and exit.
    #[arg(long, requires = "seed")]
    write: Option<PathBuf>,
    /// Maximum number of runs to spend on shrinking a failing plan.
    #[arg(long, default_value_t = 100)]
    shrink: usize,
    /// Continue each run after a violation, and print the first of every invariant.
    #[arg(long, conflicts_with_all = ["bugs", "bug", "plan", "trace"])]
    keep_going: bool,
    /// Print every line of the trace.
    #[arg(long)]
    trace: bool,
}

fn masters(text: &str) -> Result<u8, String> {
    match text.parse() {
        Ok(count @ (1 | 3 | 5)) => Ok(count),
        _ => Err("expected 1, 3 or 5".into()),
    }
}

fn hours(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(hours) if hours > 0.0 && hours <= 1e6 => Ok(hours),
        _ => Err("expected a positive number of hours".into()),
    }
}

/// A simulation of moves or restores, for a seed and a planted bug.
type Transfers = fn(u64, Option<&'static str>) -> volumes::Outcome;

/// A simulation that returns its violation, for a seed and a planted bug.
type Site = fn(u64, Option<&'static str>) -> Result<(), String>;

fn main() -> ExitCode {
    let options = Options::parse();
    let outcome = match &options.plan {
        _ if options.volumes && options.bugs => {
            Ok(hunt_in_transfers(&options, volumes::run, &volumes::BUGS))
        }
        _ if options.volumes => Ok(run_transfers(&options, volumes::run)),
        _ if options.operations && options.bugs => {
            Ok(hunt_in_transfers(&options, operations::run, &operations::BUGS))
        }
        _ if options.operations => Ok(run_transfers(&options, operations::run)),
        _ if options.failover && options.bugs => {
            Ok(hunt_in_transfers(&options, failover::run, &failover::BUGS))
        }
        _ if options.failover => Ok(run_transfers(&options, failover::run)),
        _ if options.spread => Ok(check_spread(&options)),
        _ if options.openb.is_some() => {
            Ok(options.openb.iter().map(|directory| pack_trace(directory, &options)).sum())
        }
        _ if options.lending => Ok(run_site(&options, lending::run, &lending::BUGS)),
        _ if options.tenants => Ok(run_site(&options, tenants::run, &tenants::BUGS)),
        _ if options.bugs => Ok(hunt(&options)),
        _ if options.shares => Ok(compare_shares(&options)),
        Some(path) => run_plan_file(path, &options),
        None => run_seeds(&options),
    };
    match outcome {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            if let Some(source) = std::error::Error::source(&error) {
                eprintln!("  because: {source}");
            }
            ExitCode::from(2)
        }
    }
}

/// Prints one line. Exits if the reader has closed the pipe.
#[expect(clippy::exit, reason = "nothing is left to clean up")]
fn print_line(line: std::fmt::Arguments<'_>) {
    if let Err(error) = writeln!(io::stdout(), "{line}") {
        let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
        // 141 is the shell's status for a process that SIGPIPE killed.
        std::process::exit(if is_closed { 141 } else { 2 });
    }
}

/// Searches for every planted bug. Returns how many were not found.
fn hunt(options: &Options) -> u64 {
    let started = Instant::now();
    let mut missed = 0;
    let bugs = Bug::ALL.iter().filter(|bug| options.bug.is_none_or(|wanted| wanted == **bug));
    let bugs: Vec<_> = bugs.collect();
    for bug in &bugs {
        let hunt = Hunt {
            bug: **bug,
            seed: options.seed.unwrap_or(bug.first_seed()),
            seeds: options.seeds,
        };
        let name = format!("{bug:?}");
        let Some(caught) = hunt.catch() else {
            missed += 1;
            print_line(format_args!("{name:28} not found in {} seeds", hunt.seeds));
            continue;
        };
        let seeds = caught.seed.wrapping_sub(hunt.seed) + 1;
        let (took, simulated_s) = (caught.took.as_secs_f64(), caught.simulated_ms / 1000);
        let what = caught.violation.invariant;
        let odd = if caught.is_expected(**bug) { "" } else { "  (unexpected invariant)" };
        print_line(format_args!(
            "{name:28} {seeds:3} seeds {simulated_s:6} s {took:7.2} s  {what}{odd}"
        ));
    }
    let (all, took) = (bugs.len() as u64, started.elapsed().as_secs_f64());
    print_line(format_args!("{} of {all} planted bugs found in {took:.0} s", all - missed));
    missed
}

/// Returns the number of seeds with a violation, or of undetected bugs.
fn run_site(options: &Options, run: Site, bugs: &[(&'static str, &str)]) -> u64 {
    let first = options.seed.unwrap_or_else(seed_from_clock);
    let violations = |bug| {
        let seeds = (0..options.seeds).map(move |more| first.wrapping_add(more));
        seeds.filter_map(move |seed| Some((seed, run(seed, bug).err()?)))
    };
    let mut failures = 0;
    if options.bugs {
        for &(bug, invariant) in bugs {
            let found =
                violations(Some(bug)).find(|(_, violation)| violation.starts_with(invariant));
            failures += u64::from(found.is_none());
            let verdict = found.map_or_else(
                || "undetected".into(),
                |(seed, _)| format!("seed {seed}: {invariant}"),
            );
            print_line(format_args!("{bug}: {verdict}"));
        }
    } else {
        for (seed, violation) in violations(None) {
            print_line(format_args!("seed {seed}: {violation}"));
            failures += 1;
        }
    }
    print_line(format_args!("{failures} violations or undetected bugs"));
    failures
}

/// Returns the number of unfair mixes and undetected bugs.
fn compare_shares(options: &Options) -> u64 {
    let first = options.seed.unwrap_or_else(seed_from_clock);
    let mut runs = Vec::new();
    for (mix, bug) in Mix::known() {
        runs.push((mix.clone(), first, None));
        runs.extend(bug.map(|name| (mix, first, Some(name))));
    }
    runs.extend(
        (0..options.seeds)
            .map(|more| first.wrapping_add(more))
            .map(|seed| (Mix::generate(seed), seed, None)),
    );
    let mut failures = 0;
    for (mix, seed, bug) in runs {
        let result = measure(&mix, seed, bug);
        let is_expected =
            result.as_ref().is_ok_and(|shares| shares.iter().all(Share::is_fair) == bug.is_none());
        let text =
            result.map(|shares| shares.iter().map(Share::to_string).collect::<Vec<_>>().join(", "));
        let planted = bug.map_or_default(|name| format!(" with {name}"));
        print_line(format_args!("seed {seed}{planted}: {}", text.unwrap_or_else(|error| error)));
        if !is_expected {
            print_line(format_args!("  unexpected, in {mix:?}"));
            failures += 1;
        }
    }
    print_line(format_args!("{failures} unfair mixes or undetected bugs"));
    failures
}

/// Returns the number of seeds with a violation.
fn run_transfers(options: &Options, simulate: Transfers) -> u64 {
    let (first, mut failures, mut transfers) = (options.seed.unwrap_or_else(seed_from_clock), 0, 0);
    for seed in (0..options.seeds).map(|more| first.wrapping_add(more)) {
        let outcome = simulate(seed, None);
        if options.trace {
            print_line(format_args!("{}", outcome.trace.join("\n")));
        }
        transfers += outcome.transfers;
        if let Some(violation) = outcome.violation {
            print_line(format_args!("seed {seed}: {violation}"));
            failures += 1;
        }
    }
    print_line(format_args!(
        "{} seeds from {first}, {transfers} completed transfers, {failures} violations",
        options.seeds
    ));
    failures
}

/// Returns the number of planted bugs that their invariants do not detect.
fn hunt_in_transfers(options: &Options, simulate: Transfers, bugs: &[(&'static str, &str)]) -> u64 {
    let (mut missed, mut passes) = (0, BTreeMap::new());
    for &(bug, invariant) in bugs {
        let mut seeds = (0..options.seeds).map(|more| options.seed.unwrap_or(0).wrapping_add(more));
        let found = seeds.find(|seed| {
            simulate(*seed, Some(bug)).violation.is_some_and(|it| it.invariant == invariant)
                && *passes.entry(*seed).or_insert_with(|| simulate(*seed, None).violation.is_none())
        });
        missed += u64::from(found.is_none());
        let result =
            found.map_or("not found".to_owned(), |seed| format!("seed {seed}: {invariant}"));
        print_line(format_args!("{bug:28} {result}"));
    }
    missed
}

/// Returns the number of violations and undetected bugs.
fn check_spread(options: &Options) -> u64 {
    let (first, mut failures, mut moves) = (options.seed.unwrap_or_else(seed_from_clock), 0, 0);
    let seeds = || (0..options.seeds).map(|more| first.wrapping_add(more));
    for seed in seeds() {
        match spread::run(seed, None) {
            Ok(count) => moves += count,
            Err(violation) => {
                print_line(format_args!("seed {seed}: {violation}"));
                failures += 1;
            }
        }
    }
    for (bug, invariant) in spread::BUGS {
        let found = seeds().find(|seed| {
            spread::run(*seed, Some(bug)).is_err_and(|violation| violation.invariant == invariant)
        });
        failures += u64::from(found.is_none());
        print_line(format_args!(
            "{bug:28} {}",
            found.map_or("not found".to_owned(), |seed| format!("seed {seed}: {invariant}"))
        ));
    }
    print_line(format_args!(
        "{} seeds from {first}, {moves} moves, {failures} violations or undetected bugs",
        options.seeds
    ));
    failures
}

/// Returns 1 if the trace cannot be run.
fn pack_trace(directory: &Path, options: &Options) -> u64 {
    for seed in (0..options.seeds).map(|more| options.seed.unwrap_or(1).wrapping_add(more)) {
        match openb::pack(directory, seed) {
            Ok(openb::Packing { submitted, placed, gpu_percent }) => {
                print_line(format_args!(
                    "seed {seed}: {gpu_percent:.1} % of the GPUs allocated, {placed} of {submitted} jobs placed"
                ));
            }
            Err(error) => {
                eprintln!("error: {error}");
                return 1;
            }
        }
    }
    0
}

/// Runs a plan from a file. Returns the number of violations.
fn run_plan_file(path: &Path, options: &Options) -> Result<u64, PlanError> {
    let plan = Plan::read(path)?;
    let mut totals = Totals::default();
    let outcome = run(&plan, options.bug, options.trace);
    outcome.trace.iter().for_each(|line| print_line(format_args!("{line}")));
    report(&plan, &outcome);
    totals.add(&outcome);
    totals.print();
    Ok(totals.violations)
}

/// Runs seeds, and saves the shrunk plan of each failure. Returns the number of violations.
fn run_seeds(options: &Options) -> Result<u64, PlanError> {
    let first = options.seed.unwrap_or_else(seed_from_clock);
    let shape = Shape {
        masters: options.masters,
        agents: options.agents,
        schedulers: options.schedulers,
        tasks: options.tasks,
    };
    let generate = |seed| {
        let plan = Plan::generate(seed, shape);
        let plan = if options.services { plan.with_services() } else { plan };
        if options.sharing { plan.with_sharing() } else { plan }
    };
    if let Some(path) = &options.write {
        return generate(first).write(path).map(|()| 0);
    }
    print_line(format_args!("seeds from {first}, {shape:?}"));
    let mut totals = Totals::default();
    let enough = |totals: &Totals| match options.hours {
        Some(hours) => totals.started.elapsed() >= Duration::from_secs_f64(hours * 3600.0),
        None => totals.runs >= options.seeds,
    };
    while !enough(&totals) {
        let seed = first.wrapping_add(totals.runs);
        let plan = generate(seed);
        if options.keep_going {
            let found = violations(&plan);
            for violation in &found {
                print_line(format_args!("seed {seed}: {violation}"));
            }
            totals.runs += 1;
            totals.violations += found.len() as u64;
            continue;
        }
        let outcome = run(&plan, options.bug, options.trace);
        outcome.trace.iter().for_each(|line| print_line(format_args!("{line}")));
        report(&plan, &outcome);
        totals.add(&outcome);
        if outcome.violation.is_some() {
            let path = PathBuf::from(format!("failure-{seed}.json"));
            shrink(&plan, options.bug, options.shrink).write(&path)?;
            let bug = options.bug.map_or_default(|bug| format!(" --bug {bug:?}"));
            print_line(format_args!(
                "to replay: cargo run --release -p proptests -- --trace --plan {}{bug}",
                path.display()
            ));
        }
    }
    totals.print();
    Ok(totals.violations)
}

fn report(plan: &Plan, outcome: &Outcome) {
    if let Some(violation) = &outcome.violation {
        print_line(format_args!("seed {}: {violation}", plan.seed));
    }
}

fn seed_from_clock() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |elapsed| elapsed.as_nanos() as u64 >> 10 << 10)
}

/// Returns this process's CPU time, if the kernel reports it.
fn cpu_time() -> Option<Duration> {
    let spent = std::fs::read_to_string("/proc/self/schedstat").ok()?;
    spent.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

/// The totals over all runs.
#[derive(Debug)]
struct Totals {
    started: Instant,
    runs: u64,
    violations: u64,
    events: u64,
    launches: usize,
    simulated_ms: u64,
}

impl Default for Totals {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            runs: 0,
            violations: 0,
            events: 0,
            launches: 0,
            simulated_ms: 0,
        }
    }
}

impl Totals {
    fn add(&mut self, outcome: &Outcome) {
        self.runs += 1;
        self.violations += u64::from(outcome.violation.is_some());
        self.events += outcome.events;
        self.launches += outcome.launches;
        self.simulated_ms += outcome.simulated_ms;
    }

    fn print(&self) {
        let spent = cpu_time().unwrap_or_else(|| self.started.elapsed()).as_secs_f64();
        let simulated = self.simulated_ms as f64 / 1000.0;
        print_line(format_args!(
            "{} runs, {} events, {} launches, {simulated:.0} simulated s in {spent:.1} CPU s ({:.0} per s), \
             {} violations",
            self.runs,
            self.events,
            self.launches,
            simulated / spent.max(0.001),
            self.violations
        ));
    }
}
