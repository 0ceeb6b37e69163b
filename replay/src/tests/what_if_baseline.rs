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
use statemachine::{AgentId, FrameworkId, Settings, TaskState, Time};

use crate::{Changes, Forecast, Waits, what_if};

const HAS: &str = "cpus:4;mem:4096";

/// By how much the shares of roles are off on average, from entry `from` on.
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
    what_if(&journal, span, &Changes::default(), Settings::default()).expect("a forecast")
}

/// Two of its tasks run at a time. It takes all that it is offered, and asks for more every second.
#[test]
fn whoever_revives_while_it_waits_has_waited_all_the_time() {
    let mut tape = Tape::new();
    let agent = tape.step("RegisterAgent", |world| world.agent("cpus:2;mem:4096"));
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    let wishes = vec![(1, 3000); 12];
    let mut client = Client { framework, wishes, running: Vec::new(), launched: 0 };
    for turn in 0..200 {
        tape.world.now = tape.world.now.after_ms(100);
        tape.step("Tick", |world| world.must(Tick));
        if turn % 10 == 0 && !client.wishes.is_empty() {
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
fn what_ran_elsewhere_is_not_lost_with_an_agent() {
    let mut tape = Tape::new();
    let agents = [(); 12].map(|()| tape.step("RegisterAgent", |world| world.agent(HAS)));
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    let used = ["t1", "t2", "t3", "t4", "t5", "t6"]
        .map(|task| tape.step("Accept", |world| world.launch(framework, task, HAS)));
    for agent in agents.into_iter().filter(|agent| !used.contains(agent)) {
        tape.step("MarkAgentGone", |world| world.must(MarkGone { agent }));
    }
    tape.world.now = tape.world.now.after_ms(60_000);
    tape.step("RegisterAgent", |world| world.agent(HAS));
    let off = error(tape, 14);
    assert!(off < 0.001, "{off}");
}

#[test]
fn shares_stay_while_agents_come_and_go() {
    let errors = [1, 2, 3, 4].map(|seed| {
        let mut cluster = Cluster::new(seed);
        (0..100).for_each(|_| cluster.turn());
        error(cluster.tape, 8)
    });
    assert!(errors.iter().sum::<f64>() < 0.01 * errors.len() as f64, "{errors:?}");
}

/// A task that is wanted: how many processors it needs, and for how long.
type Demand = (usize, u64);

struct Running {
    task: String,
    agent: AgentId,
    ends: Time,
    wish: Demand,
}

/// A framework that launches what it wants as soon as there is room, and again what it has lost.
struct Client {
    framework: FrameworkId,
    wishes: Vec<Demand>,
    running: Vec<Running>,
    launched: usize,
}

/// A cluster on which chance plays, the same for the same seed.
struct Cluster {
    tape: Tape,
    clients: Vec<Client>,
    /// Those that are connected, and those that come back, and when.
    agents: Vec<AgentId>,
    away: Vec<(AgentId, Time)>,
    dice: u64,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut tape = Tape::new();
        tape.world.settings.agent_reregister_timeout_ms = 300;
        let agents = [(); 3].map(|()| tape.step("RegisterAgent", |world| world.agent(HAS)));
        let clients = ["a", "b", "b", "c"].map(|role| {
            let framework = tape.step("Subscribe", |world| world.framework(&[role]));
            Client { framework, wishes: Vec::new(), running: Vec::new(), launched: 0 }
        });
        Self { tape, clients: clients.into(), agents: agents.into(), away: Vec::new(), dice: seed }
    }

    /// A number below `sides`.
    fn roll(&mut self, sides: u64) -> u64 {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.dice >> 33) % sides
    }

    fn turn(&mut self) {
        self.tape.world.now = self.tape.world.now.after_ms(50);
        self.tape.step("Tick", |world| world.must(Tick));
        for client in &mut self.clients {
            client.end_tasks(&mut self.tape, &self.agents);
        }
        for client in 0..self.clients.len() {
            if self.roll(12) == 0 {
                let ms = if self.roll(4) == 0 { 8000 } else { 500 + 100 * self.roll(10) };
                let wish = (1 + self.roll(2) as usize, ms);
                self.clients[client].want(&mut self.tape, wish);
            }
        }
        if self.roll(20) == 0 {
            let at = self.roll(self.agents.len() as u64) as usize;
            let agent = self.agents.remove(at);
            self.lose(agent);
        }
        let now = self.tape.world.now;
        for (agent, _) in self.away.extract_if(.., |(_, until)| *until <= now) {
            self.tape.step("RegisterAgent", |world| come_back(world, agent));
            self.agents.push(agent);
        }
        self.tape.step("Allocate", World::allocate);
        for client in &mut self.clients {
            client.answer(&mut self.tape);
        }
    }

    /// An agent goes for a while, or for good; then another comes.
    fn lose(&mut self, agent: AgentId) {
        let (fate, tape) = (self.roll(5), &mut self.tape);
        if fate < 3 {
            tape.step("DisconnectAgent", |world| world.disconnect(agent));
        }
        if fate < 2 {
            self.away.push((agent, tape.world.now.after_ms(1500)));
            return;
        }
        if fate == 3 {
            tape.step("MarkAgentGone", |world| world.must(MarkGone { agent }));
        }
        if fate == 4 {
            let drain = DrainAgent { agent, max_grace_ns: None, mark_gone: false };
            tape.step("DrainAgent", |world| world.must(drain));
        }
        for client in &mut self.clients {
            let lost: Vec<_> = client.running.extract_if(.., |it| it.agent == agent).collect();
            for Running { task, wish, .. } in lost {
                if fate == 4 {
                    end(tape, client.framework, &task, TaskState::Killed);
                }
                client.want(tape, wish);
            }
        }
        self.agents.push(tape.step("RegisterAgent", |world| world.agent(HAS)));
    }
}

impl Client {
    fn want(&mut self, tape: &mut Tape, wish: Demand) {
        self.wishes.push(wish);
        self.revive(tape);
    }

    fn revive(&self, tape: &mut Tape) {
        let revive = Revive { framework: self.framework, roles: Vec::new() };
        tape.step("Revive", |world| world.must(revive));
    }

    fn end_tasks(&mut self, tape: &mut Tape, connected: &[AgentId]) {
        let now = tape.world.now;
        let is_over = |it: &mut Running| it.ends <= now && connected.contains(&it.agent);
        for Running { task, .. } in self.running.extract_if(.., is_over) {
            end(tape, self.framework, &task, TaskState::Finished);
        }
    }

    /// Launches all that there is room for, and refuses the rest.
    fn answer(&mut self, tape: &mut Tape) {
        let (framework, now) = (self.framework, tape.world.now);
        let mut declined = Vec::new();
        for offer in tape.world.offers(framework) {
            let (agent, resources) = {
                let offer = &tape.world.state.offers[&offer];
                (offer.agent, offer.resources.clone())
            };
            let mut room = resources.scalar(&Name::Cpus).0 as usize / 1000;
            let mut tasks = Vec::new();
            for wish in std::mem::take(&mut self.wishes) {
                let Some(rest) = room.checked_sub(wish.0) else {
                    self.wishes.push(wish);
                    continue;
                };
                (room, self.launched) = (rest, self.launched + 1);
                let task = format!("t{}", self.launched);
                tasks.push(command_task(&task, agent, &format!("cpus:{};mem:64", wish.0)));
                self.running.push(Running { task, agent, ends: now.after_ms(wish.1), wish });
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
        if self.wishes.is_empty() {
            let suppress = Suppress { framework, roles: Vec::new() };
            tape.step("Suppress", |world| world.must(suppress));
        }
    }
}

fn end(tape: &mut Tape, framework: FrameworkId, task: &str, state: TaskState) {
    tape.step("Update", |world| {
        world.update(framework, task, state, 1).expect("taken");
        world.acknowledge(framework, task, 1);
    });
}

/// An agent comes back, and all that ran on it still does.
fn come_back(world: &mut World, agent: AgentId) {
    let tasks = world.state.agents[&agent].tasks.iter().map(|key| TaskReport {
        framework: world.state.frameworks[&key.framework].wire_id.clone(),
        task: key.task.clone(),
        state: TaskState::Running,
    });
    let (tasks, last_launch) = (tasks.collect(), world.state.cluster.events);
    let hello = world.hello(Some(agent), HAS);
    world.must(Register { tasks, last_launch, ..hello });
}
