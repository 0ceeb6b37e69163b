//! A simulation without changes must approximate the recorded outcome, also under agent failures.

use history::journal::Journal;
use history::moment::Moment;
use history::testing::Tape;
use statemachine::agent::{DrainAgent, MarkGone, Register, TaskReport};
use statemachine::cluster::Tick;
use statemachine::framework::{Revive, Suppress};
use statemachine::offer::{Decline, Operation};
use statemachine::resources::Name;
use statemachine::testing::{World, command_task};
use statemachine::{AgentId, FrameworkId, LeaderSettings, TaskState, Time};

use crate::{Changes, Forecast, Waits, what_if};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

/// Returns the mean absolute error of the roles' shares from entry `from` on.
fn error(tape: Tape, from: u64) -> f64 {
    let Forecast { happened, would_have, .. } = forecast(tape, from);
    assert_eq!(happened.shares.len(), would_have.shares.len());
    let both = happened.shares.iter().zip(&would_have.shares);
    both.map(|(was, would)| (was.mean - would.mean).abs()).sum::<f64>()
        / happened.shares.len() as f64
}

fn forecast(tape: Tape, from: u64) -> Forecast {
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let span = (Moment::Index(from), Moment::Now);
    what_if(&journal, span, &Changes::default(), LeaderSettings::default()).expect("a forecast")
}

/// The framework runs two tasks at a time, uses every offer, and revives every second.
#[test]
fn reviving_does_not_reset_the_wait_time() {
    let mut tape = Tape::new();
    let agent = tape.step("RegisterAgent", |world| world.agent("cpus:2;mem:4096"));
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    let pending = vec![(1, 3000); 12];
    let mut client = Client { framework, pending, running: Vec::new(), launched: 0 };
    for iterate in 0..200 {
        tape.world.now = tape.world.now.after_ms(100);
        tape.step("Tick", |world| world.must(Tick));
        if iterate % 10 == 0 && !client.pending.is_empty() {
            client.revive(&mut tape);
        }
        client.end_tasks(&mut tape, &[agent]);
        tape.step("Allocate", World::allocate);
        client.answer(&mut tape);
    }
    let Forecast { happened, would_have, .. } = forecast(tape, 2);
    for waits in [happened.waits, would_have.waits] {
        let Waits { launched, median_ms, p90_ms, .. } = waits;
        assert_eq!((launched, median_ms / 1000, p90_ms / 1000), (12, 6, 15), "{waits:?}");
    }
}

#[test]
fn tasks_on_other_agents_survive_an_agent_loss() {
    let mut tape = Tape::new();
    let agents =
        [(); 12].map(|()| tape.step("RegisterAgent", |world| world.agent(AGENT_RESOURCES)));
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    let used = ["t1", "t2", "t3", "t4", "t5", "t6"]
        .map(|task| tape.step("Accept", |world| world.launch(framework, task, AGENT_RESOURCES)));
    for agent in agents.into_iter().filter(|agent| !used.contains(agent)) {
        tape.step("MarkAgentGone", |world| world.must(MarkGone { agent }));
    }
    tape.world.now = tape.world.now.after_ms(60_000);
    tape.step("RegisterAgent", |world| world.agent(AGENT_RESOURCES));
    let off = error(tape, 14);
    assert!(off < 0.001, "{off}");
}

#[test]
fn shares_match_under_agent_churn() {
    let errors = [1, 2, 3, 4].map(|seed| {
        let mut cluster = Cluster::new(seed);
        (0..100).for_each(|_| cluster.iterate());
        error(cluster.tape, 8)
    });
    assert!(errors.iter().sum::<f64>() < 0.01 * errors.len() as f64, "{errors:?}");
}

/// A pending task: its CPUs and its duration in milliseconds.
type Demand = (usize, u64);

struct Running {
    task: String,
    agent: AgentId,
    ends: Time,
    demand: Demand,
}

/// A framework that launches pending tasks as soon as they fit, and relaunches lost tasks.
struct Client {
    framework: FrameworkId,
    pending: Vec<Demand>,
    running: Vec<Running>,
    launched: usize,
}

/// A cluster with random demand and failures, deterministic for a seed.
struct Cluster {
    tape: Tape,
    clients: Vec<Client>,
    /// Connected agents. `disconnected` lists those that will return, with the time.
    agents: Vec<AgentId>,
    disconnected: Vec<(AgentId, Time)>,
    rng: u64,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut tape = Tape::new();
        tape.world.settings.agent_reregister_timeout_ms = 300;
        let agents =
            [(); 3].map(|()| tape.step("RegisterAgent", |world| world.agent(AGENT_RESOURCES)));
        let clients = ["a", "b", "b", "c"].map(|role| {
            let framework = tape.step("Subscribe", |world| world.framework(&[role]));
            Client { framework, pending: Vec::new(), running: Vec::new(), launched: 0 }
        });
        Self {
            tape,
            clients: clients.into(),
            agents: agents.into(),
            disconnected: Vec::new(),
            rng: seed,
        }
    }

    /// Returns a random number below `sides`.
    fn roll(&mut self, sides: u64) -> u64 {
        self.rng = self.rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.rng >> 33) % sides
    }

    fn iterate(&mut self) {
        self.tape.world.now = self.tape.world.now.after_ms(50);
        self.tape.step("Tick", |world| world.must(Tick));
        for client in &mut self.clients {
            client.end_tasks(&mut self.tape, &self.agents);
        }
        for client in 0..self.clients.len() {
            if self.roll(12) == 0 {
                let ms = if self.roll(4) == 0 { 8000 } else { 500 + 100 * self.roll(10) };
                let demand = (1 + self.roll(2) as usize, ms);
                self.clients[client].want(&mut self.tape, demand);
            }
        }
        if self.roll(20) == 0 {
            let at = self.roll(self.agents.len() as u64) as usize;
            let agent = self.agents.remove(at);
            self.lose(agent);
        }
        let now = self.tape.world.now;
        for (agent, _) in self.disconnected.extract_if(.., |(_, until)| *until <= now) {
            self.tape.step("RegisterAgent", |world| reregister(world, agent));
            self.agents.push(agent);
        }
        self.tape.step("Allocate", World::allocate);
        for client in &mut self.clients {
            client.answer(&mut self.tape);
        }
    }

    /// Disconnects an agent temporarily, or removes it and registers a replacement.
    fn lose(&mut self, agent: AgentId) {
        let (outcome, tape) = (self.roll(5), &mut self.tape);
        if outcome < 3 {
            tape.step("DisconnectAgent", |world| world.disconnect(agent));
        }
        if outcome < 2 {
            self.disconnected.push((agent, tape.world.now.after_ms(1500)));
            return;
        }
        if outcome == 3 {
            tape.step("MarkAgentGone", |world| world.must(MarkGone { agent }));
        }
        if outcome == 4 {
            let drain = DrainAgent { agent, max_grace_ns: None, mark_gone: false };
            tape.step("DrainAgent", |world| world.must(drain));
        }
        for client in &mut self.clients {
            let lost: Vec<_> = client.running.extract_if(.., |it| it.agent == agent).collect();
            for Running { task, demand, .. } in lost {
                if outcome == 4 {
                    end(tape, client.framework, &task, TaskState::Killed);
                }
                client.want(tape, demand);
            }
        }
        self.agents.push(tape.step("RegisterAgent", |world| world.agent(AGENT_RESOURCES)));
    }
}

impl Client {
    fn want(&mut self, tape: &mut Tape, demand: Demand) {
        self.pending.push(demand);
        self.revive(tape);
    }

    fn revive(&self, tape: &mut Tape) {
        let revive = Revive { framework: self.framework, roles: Vec::new() };
        tape.step("Revive", |world| world.must(revive));
    }

    fn end_tasks(&mut self, tape: &mut Tape, connected: &[AgentId]) {
        let now = tape.world.now;
        let has_finished = |it: &mut Running| it.ends <= now && connected.contains(&it.agent);
        for Running { task, .. } in self.running.extract_if(.., has_finished) {
            end(tape, self.framework, &task, TaskState::Finished);
        }
    }

    /// Launches every pending task that fits, and declines the other offers.
    fn answer(&mut self, tape: &mut Tape) {
        let (framework, now) = (self.framework, tape.world.now);
        let mut declined = Vec::new();
        for offer in tape.world.offers(framework) {
            let (agent, resources) = {
                let offer = &tape.world.state.offers[&offer];
                (offer.agent, offer.resources.clone())
            };
            let mut free_cpus = resources.scalar(&Name::Cpus).0 as usize / 1000;
            let mut tasks = Vec::new();
            for demand in std::mem::take(&mut self.pending) {
                let Some(rest) = free_cpus.checked_sub(demand.0) else {
                    self.pending.push(demand);
                    continue;
                };
                (free_cpus, self.launched) = (rest, self.launched + 1);
                let task = format!("t{}", self.launched);
                tasks.push(command_task(&task, agent, &format!("cpus:{};mem:64", demand.0)));
                self.running.push(Running { task, agent, ends: now.after_ms(demand.1), demand });
            }
            if tasks.is_empty() {
                declined.push(offer);
            } else {
                let launch = vec![Operation::Launch(tasks)];
                tape.step("Accept", |world| world.accept(framework, &[offer], launch));
            }
        }
        if !declined.is_empty() {
            let decline = Decline { framework, offers: declined, refuse_seconds: Some(5.0) };
            tape.step("Decline", |world| world.must(decline));
        }
        if self.pending.is_empty() {
            let suppress = Suppress { framework, roles: Vec::new() };
            tape.step("Suppress", |world| world.must(suppress));
        }
    }
}

fn end(tape: &mut Tape, framework: FrameworkId, task: &str, state: TaskState) {
    tape.step("Update", |world| {
        world.update(framework, task, state, 1).expect("a valid update");
        world.acknowledge(framework, task, 1);
    });
}

/// Reregisters an agent with all its tasks still running.
fn reregister(world: &mut World, agent: AgentId) {
    let tasks = world.state.agents[&agent].tasks.iter().map(|key| TaskReport {
        framework: world.state.frameworks[&key.framework].wire_id.clone(),
        task: key.task.clone(),
        state: TaskState::Running,
    });
    let (tasks, last_launch) = (tasks.collect(), world.state.cluster.events);
    let hello = world.hello(Some(agent), AGENT_RESOURCES);
    world.must(Register { tasks, last_launch, ..hello });
}
