//! Measures the example modules, which need `pip install grpcio protobuf`.

use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};

use master::leader::AllocatorSession;
use modules::{Hooks, ManifestFlags, Modules};
use protocol::v1::{AgentInfo, FrameworkInfo, Resource, TaskInfo};
use statemachine::Time;
use statemachine::allocator::Allocate;

use crate::allocator::cluster::{self, decline, team, usual};
use crate::allocator::measure::{Times, milliseconds, timed};

const AGENTS: u32 = 10_000;
const LAUNCHES: usize = 2000;

pub(crate) fn run(examples: &Path) -> Result<(), Box<dyn Error>> {
    let start = |name| {
        let (modules_dir, module_timeout) = (Some(examples.join(name)), Duration::from_secs(60));
        Modules::start(&ManifestFlags { modules: None, modules_dir, module_timeout })
    };
    println!("milliseconds: median (fastest - slowest)");
    hook(&start("labels")?)?;
    for frameworks in [100, 1000] {
        allocator(&start("priority")?, frameworks)?;
    }
    Ok(())
}

/// Times the call that the master makes for each task of an ACCEPT.
fn hook(modules: &Modules) -> Result<(), Box<dyn Error>> {
    let hooks = Hooks::select(modules, &["labels".to_owned()])?;
    let resources = vec![Resource::scalar("cpus", 1.0), Resource::scalar("mem", 128.0)];
    let framework = FrameworkInfo { name: "benchmark".to_owned(), ..FrameworkInfo::default() };
    let agent = AgentInfo {
        hostname: "node".to_owned(),
        resources: resources.clone(),
        ..AgentInfo::default()
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let launch = |number| {
        let mut task = TaskInfo {
            name: format!("task-{number}"),
            resources: resources.clone(),
            ..TaskInfo::default()
        };
        let began = Instant::now();
        runtime.block_on(hooks.master_launch_task(&mut task, &framework, &agent));
        let elapsed = began.elapsed();
        assert_eq!(task.labels.map(|it| it.labels.len()), Some(3), "the hook labels each task");
        milliseconds(elapsed)
    };
    println!("hook, per task: {}", Times::new((0..LAUNCHES).map(launch).collect()));
    Ok(())
}

/// Times whole cycles: computing the changes, the call, validation, and applying the offers.
fn allocator(modules: &Modules, frameworks: u32) -> Result<(), Box<dyn Error>> {
    let mut session = AllocatorSession::select(modules, "priority")?;
    let mut state = cluster::cluster(AGENTS, usual, frameworks, team);
    cluster::run(&mut state, 0, Allocate::default());
    let mut times = Vec::new();
    for round in 0..22 {
        decline(&mut state, 100, 0.0);
        let (result, time) = timed(|| {
            let proposed = session.propose_all(&state, Time(round));
            proposed.map(|command| cluster::run(&mut state, round, command))
        });
        result?;
        assert_eq!(state.offers.len(), AGENTS as usize, "every freed agent is offered again");
        times.push(time);
    }
    let first = times.remove(0);
    println!(
        "allocator, {AGENTS} agents, {frameworks} frameworks: full state {first:.2}, 1 % churn {}",
        Times::new(times)
    );
    Ok(())
}
