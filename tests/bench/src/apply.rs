//! Measures how fast task lifecycles on 100 agents are decided and then applied from encoded batches, and memory per task.

use std::sync::Arc;
use std::time::Instant;

use statemachine::offer::Operation;
use statemachine::testing::{command_task, resources};
use statemachine::{
    Batch, Command, Context, FrameworkId, LeaderSettings, Record, Session, State, Status,
    TaskState, Time, UpdateId, agent, allocator, cluster, framework, offer, task,
};

const AGENTS: usize = 100;
/// Rounds per read measurement.
const ROUNDS: usize = 5;
/// Commands per journal entry under moderate load.
const COMMANDS: usize = 5;

struct Bench {
    state: State,
    context: Context,
    journal: Vec<Vec<u8>>,
    events: usize,
}

impl Bench {
    fn new() -> Self {
        let settings = Arc::new(LeaderSettings::default());
        let context = Context { now: Time(1), seed: 0, principal: None, settings };
        Self { state: State::default(), context, journal: Vec::new(), events: 0 }
    }

    /// Decides commands as one iteration of the leader loop does.
    fn decide_batch(&mut self, commands: impl IntoIterator<Item = Command>) {
        self.context.now.0 += 1;
        self.context.seed += 1;
        let mut records = Vec::new();
        for command in commands {
            let Context { now, seed, settings, .. } = &self.context;
            let decision =
                settings.decide(&mut self.state, *now, *seed, None, &command).expect("accepted");
            self.events += decision.events.len();
            let cause = command.name().to_owned();
            records.push(Record { cause, principal: None, origin: None, events: decision.events });
        }
        self.journal.push(Batch { at: self.context.now, records }.encode());
    }
}

fn update(state: &State, id: usize, next_state: TaskState) -> Command {
    let key = statemachine::TaskKey { framework: FrameworkId(0), task: format!("t{id}").into() };
    let agent = state.tasks[&key].agent;
    let session = state.agents[&agent].session().expect("connected");
    let mut update = [next_state as u8; 16];
    update[..8].copy_from_slice(&(id as u64).to_le_bytes());
    let status = Status {
        update: Some(UpdateId(update)),
        payload: vec![0; 150].into(),
        ..Status::by_master(next_state, statemachine::Reason(0), "", Time(1))
    };
    let (framework, task) = ("c-0000".into(), key.task);
    let (executor, status) = (None, Arc::new(status));
    task::Update { agent, session, framework, task, executor, status, latest: next_state }.into()
}

fn acknowledge(state: &State, id: usize) -> Option<Command> {
    let key = statemachine::TaskKey { framework: FrameworkId(0), task: format!("t{id}").into() };
    let held = &state.tasks[&key];
    let update = held.pending.as_ref()?.update?;
    let (framework, agent) = (FrameworkId(0), Some(held.agent));
    Some(task::Acknowledge { framework, agent, task: key.task, update }.into())
}

fn launch(bench: &mut Bench, first: usize, tasks: usize) {
    bench.decide_batch([allocator::Allocate::default().into()]);
    let offers: Vec<_> = bench.state.offers.values().cloned().collect();
    let each = tasks.div_ceil(offers.len());
    let commands: Vec<Command> = offers
        .iter()
        .enumerate()
        .map(|(position, held)| {
            let ids = position * each..((position + 1) * each).min(tasks).max(position * each);
            let specs = ids.map(|id| {
                let mut spec =
                    command_task(&format!("t{}", first + id), held.agent, "cpus:0.01;mem:1");
                spec.payload = vec![0; 150].into();
                spec
            });
            let text = bench.state.offer_text(held.id).into();
            offer::Accept {
                framework: FrameworkId(0),
                offers: vec![offer::OfferReference { id: Some(held.id), text }],
                operations: vec![Operation::Launch(specs.collect())],
                refuse_seconds: Some(0.0),
            }
            .into()
        })
        .collect();
    bench.decide_batch(commands);
}

fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}

fn set_up(bench: &mut Bench) {
    bench.decide_batch([
        cluster::Lead { term: 1, leader: 1, cluster: "c".into(), public: None }.into()
    ]);
    let agents = (0..AGENTS).map(|number| {
        agent::Register {
            agent: None,
            process: None,
            description: agent::Description {
                hostname: "node".into(),
                address: "127.0.0.1:5051".into(),
                version: "0.1.0".into(),
                capabilities: statemachine::Capabilities::default(),
                resources: resources("cpus:1000000;mem:100000000"),
                attributes: Vec::new(),
                domain: None,
                speaks_tls: false,
                tells_stops: false,
                payload: bytes::Bytes::new(),
            },
            session: Session(number as u64),
            tasks: Vec::new(),
            executors: Vec::new(),
            running: std::collections::BTreeSet::new(),
            last_launch: statemachine::EventNumber(0),
            estimate: statemachine::resources::Resources::default(),
            checkpointed: statemachine::resources::Resources::default(),
        }
        .into()
    });
    bench.decide_batch(agents.collect::<Vec<Command>>());
    bench.decide_batch([framework::Subscribe {
        wire_id: None,
        description: framework::Description {
            principal: None,
            user: "nobody".into(),
            roles: ["*".into()].into(),
            capabilities: statemachine::Capabilities::default(),
            checkpoint: true,
            minimums: std::collections::BTreeMap::new(),
            failover_timeout_ms: 60_000,
            tenant: None,
            name: None,
            payload: bytes::Bytes::new(),
        },
        suppressed: Vec::new(),
        constraints: statemachine::offer::OfferConstraints::default(),
        session: Session(1_000_000),
    }
    .into()]);
}

fn rate(what: &str, events: usize, started: Instant) {
    let seconds = started.elapsed().as_secs_f64();
    println!("{what:32} {:>10.0} events/s", events as f64 / seconds);
}

/// Returns this thread's CPU time in seconds.
fn cpu_seconds() -> f64 {
    let cpu_seconds = std::fs::read_to_string("/proc/thread-self/schedstat").expect("is on Linux");
    let nanoseconds = cpu_seconds.split(' ').next().and_then(|text| text.parse().ok());
    nanoseconds.unwrap_or(0.0) / 1e9
}

/// Prints the median rate of several rounds. It uses CPU time, which background load barely affects.
fn measure(what: &str, events: usize, mut round: impl FnMut()) {
    let mut rates: Vec<f64> = (0..ROUNDS)
        .map(|_| {
            let started = cpu_seconds();
            round();
            events as f64 / (cpu_seconds() - started)
        })
        .collect();
    rates.sort_by(f64::total_cmp);
    println!("{what:32} {:>10.0} events/s", rates[ROUNDS / 2]);
}

fn read(bench: &Bench) {
    let decode = |bytes: &Vec<u8>| Batch::decode(bytes).expect("decodes");
    measure("decoded", bench.events, || bench.journal.iter().map(decode).for_each(drop));
    measure("decoded and folded", bench.events, || {
        let mut replica = State::default();
        bench.journal.iter().for_each(|bytes| decode(bytes).apply(&mut replica));
        assert_eq!(replica.cluster.events, bench.state.cluster.events);
    });
    let few = bench.journal.iter().map(decode).flat_map(|batch| {
        let entry = |records: &[Record]| Batch { at: batch.at, records: records.to_vec() }.encode();
        batch.records.chunks(COMMANDS).map(entry).collect::<Vec<_>>()
    });
    let few: Vec<Vec<u8>> = few.collect();
    measure("  each of many states shown", bench.events, || {
        let mut replica = State::default();
        let mut published = Arc::new(replica.clone());
        for bytes in &few {
            decode(bytes).apply(&mut replica);
            published = Arc::new(replica.clone());
        }
        assert_eq!(published.cluster.events, bench.state.cluster.events);
    });
}

pub(crate) fn run(tasks: usize) {
    let mut bench = Bench::new();
    set_up(&mut bench);
    let before = resident_kib();
    let started = Instant::now();
    for first in (0..tasks).step_by(1000) {
        launch(&mut bench, first, 1000.min(tasks - first));
    }
    rate("decided launches", bench.events, started);
    for next_state in [TaskState::Running, TaskState::Finished] {
        let (events, started) = (bench.events, Instant::now());
        for first in (0..tasks).step_by(256) {
            let ids = first..(first + 256).min(tasks);
            let updates: Vec<_> =
                ids.clone().map(|id| update(&bench.state, id, next_state)).collect();
            bench.decide_batch(updates);
            let done: Vec<_> = ids.filter_map(|id| acknowledge(&bench.state, id)).collect();
            bench.decide_batch(done);
        }
        rate(&format!("decided {next_state:?}, acknowledged"), bench.events - events, started);
        let journal_kib = bench.journal.iter().map(Vec::len).sum::<usize>() as u64 / 1024;
        let grown = resident_kib().saturating_sub(before).saturating_sub(journal_kib);
        println!(
            "{:32} {:>10} bytes/task",
            "  resident, without the journal",
            grown * 1024 / tasks as u64
        );
    }
    let bytes: usize = bench.journal.iter().map(Vec::len).sum();
    println!("{:32} {:>10} bytes/event", "journal", bytes / bench.events);
    read(&bench);
    let started = Instant::now();
    let snapshot = bench.state.encode();
    println!(
        "{:32} {:>10.3} s, {} bytes",
        "snapshot",
        started.elapsed().as_secs_f64(),
        snapshot.len()
    );
}
