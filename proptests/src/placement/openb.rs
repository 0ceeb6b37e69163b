//! Submits the tasks of Alibaba's GPU cluster trace as jobs, in random order, until they request all GPUs.
//!
//! No task ends, and one that does not fit stays in the queue. Fractions of a GPU are rounded up.

use std::path::Path;
use std::sync::Arc;

use scheduler_core::jobs::Command;
use scheduler_core::model::{Amounts, JobName, Parameters};
use scheduler_core::testing::job_spec;
use statemachine::resources::{Name, Scalar};

use crate::rng::Rng;
use crate::shares::leader::Leader;

/// The simulated time between two submissions.
const ARRIVAL_MS: u64 = 10;

/// The result of one order of arrival.
#[derive(Clone, Copy, Debug)]
pub struct Packing {
    pub submitted: usize,
    pub placed: usize,
    /// The allocated part of all GPUs.
    pub gpu_percent: f64,
}

/// Reads the columns `cpu_milli`, `memory_mib` and the number of GPUs, which follow the name in both files.
fn read(path: &Path) -> Result<Vec<Amounts>, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let row = |line: &str| {
        let mut columns = line.split(',').skip(1);
        let mut next =
            |unit: i64| Some(Scalar(unit * i64::from(columns.next()?.parse::<u32>().ok()?)));
        Some(Amounts { cpus: next(1)?, mem: next(1000)?, gpus: next(1000)?, ..Amounts::default() })
    };
    text.lines()
        .skip(1)
        .map(|line| {
            row(line).ok_or_else(|| format!("cannot read {}: invalid row {line:?}", path.display()))
        })
        .collect()
}

/// Runs the trace in a directory.
///
/// # Errors
/// If the files cannot be read, or a call is rejected.
pub fn pack(directory: &Path, seed: u64) -> Result<Packing, String> {
    let nodes = read(&directory.join("openb_node_list_gpu_node.csv"))?;
    let mut tasks = read(&directory.join("openb_pod_list_multigpu50.csv"))?;
    let (mut leader, mut rng) = (Leader::empty(seed), Rng::new(!seed));
    for Amounts { cpus, mem, gpus, .. } in &nodes {
        let register =
            leader.cluster.world.hello(None, &format!("cpus:{cpus};mem:{mem};gpus:{gpus}"));
        leader.call(register)?;
    }
    let capacity: i64 = nodes.iter().map(|node| node.gpus.0).sum();
    let (mut requested, mut submitted) = (0, 0);
    while requested < capacity && !tasks.is_empty() {
        let task = tasks.swap_remove(rng.below(tasks.len() as u64) as usize);
        submit(&mut leader, format!("job-{submitted}").into(), task)?;
        (requested, submitted) = (requested + task.gpus.0, submitted + 1);
    }
    let cluster = &leader.cluster.world.state;
    let allocated: i64 =
        cluster.tasks.values().map(|task| task.resources.scalar(&Name::Gpus).0).sum();
    Ok(Packing {
        submitted,
        placed: cluster.tasks.len(),
        gpu_percent: 100.0 * allocated as f64 / capacity.max(1) as f64,
    })
}

fn submit(leader: &mut Leader, job: JobName, task: Amounts) -> Result<(), String> {
    let mut spec = job_spec();
    Arc::make_mut(&mut Arc::make_mut(&mut spec.task).needs).tasks = vec![task];
    let define =
        Command::Change { defined: vec![(job.clone(), Arc::new(spec))], deleted: Vec::new() };
    for command in [define, Command::Start { job, arguments: None, parameters: Parameters::new() }]
    {
        leader
            .scheduler
            .decide_jobs(&mut leader.cluster, &command)
            .map_err(|error| error.to_string())?;
    }
    leader.cluster.world.now = leader.cluster.world.now.after_ms(ARRIVAL_MS);
    leader.settle()
}
