//! The simulation's event loop.

use statemachine::Settings;
use statemachine::cluster::FeatureLevel;

use crate::act;
use crate::bug::Bug;
use crate::client::{Agent, Operator, Scheduler, Upkeep};
use crate::cluster::Quorum;
use crate::happening::{End, Happening, Place, Request, ToClient};
use crate::nature::Nature;
use crate::plan::Plan;
use crate::trace::Trace;

/// How long an offer stands.
pub const OFFER_TIMEOUT_MS: u64 = 8_000;
/// How long an agent may be away.
pub const AGENT_TIMEOUT_MS: u64 = 15_000;
/// How long a new leader waits for the frameworks of the last one.
pub const RECONNECT_TIMEOUT_MS: u64 = 5_000;

/// The cluster and what surrounds it.
#[derive(Debug)]
pub struct World {
    /// Time, chance, network, oracle.
    pub nature: Nature,
    /// The masters.
    pub quorum: Quorum,
    /// The agents.
    pub agents: Vec<Agent>,
    /// The schedulers.
    pub schedulers: Vec<Scheduler>,
    /// The operator.
    pub operator: Operator,
    /// Who looks after the masters.
    pub upkeep: Upkeep,
    pub(crate) plan: Plan,
}

impl World {
    /// The world that a plan begins with: nothing runs, everything is about to start.
    pub fn new(plan: &Plan, bug: Option<Bug>, trace: Trace) -> Self {
        let mut nature = Nature::new(plan, settings(), bug, trace);
        let shape = plan.shape;
        let agents = (0..shape.agents).map(|number| {
            let (cpus, mem) = (nature.dice.between(3, 8), nature.dice.between(1024, 4096));
            Agent::new(number, &format!("cpus:{cpus};mem:{mem};disk:1000;ports:[31000-31100]"))
        });
        let agents = agents.collect();
        let schedulers = (0..shape.schedulers)
            .map(|number| Scheduler::new(number, shape.tasks, &mut nature))
            .collect();
        let quorum = Quorum::new(shape.masters, &mut nature);
        let mut world = Self {
            nature,
            quorum,
            agents,
            schedulers,
            operator: Operator::default(),
            upkeep: Upkeep::default(),
            plan: plan.clone(),
        };
        world.start_all();
        world
    }

    fn start_all(&mut self) {
        for place in self.places() {
            let delay_ms = self.nature.dice.between(1, 200);
            self.nature.after(delay_ms, Happening::Start(place));
        }
        self.nature.after(0, Happening::Act(0));
        self.nature.after(0, Happening::Operate);
    }

    /// Every process and machine that there is.
    pub fn places(&self) -> Vec<Place> {
        let masters = self.nature.masters.iter().copied().map(Place::Master);
        let agents = (0..self.plan.shape.agents).map(Place::Agent);
        let schedulers = (0..self.plan.shape.schedulers).map(Place::Scheduler);
        masters.chain(agents).chain(schedulers).collect()
    }

    /// Lets the next thing happen; false if there is none.
    pub fn step(&mut self) -> bool {
        let Some(next_ms) = self.nature.agenda.next_at() else { return false };
        self.nature.now = self.nature.executor.advance(next_ms);
        self.quorum.run(&mut self.nature);
        if self.nature.now < next_ms {
            return true;
        }
        let Some((at_ms, happening)) = self.nature.agenda.take_next() else { return false };
        if let Some(master) = master_of(&happening) {
            let until = self.nature.executor.faults(master).paused_until;
            if until > at_ms {
                self.nature.agenda.plan(until, happening);
                return true;
            }
        }
        self.happen(happening);
        self.quorum.run(&mut self.nature);
        true
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Act(step) => act::step(self, step),
            Happening::Calm => self.calm(),
            Happening::Start(place) => self.start(place),
            Happening::Mend(cut) => self.nature.network.mend(cut),
            Happening::Flap(place, until) => act::flap(self, place, until),
            Happening::Beat(place, life) => self.beat(place, life),
            Happening::Operate => {
                let leader = self.quorum.leader().map(|leader| leader.id);
                self.operator.beat(leader, &mut self.nature);
                self.upkeep.beat(&mut self.quorum, &mut self.nature);
                self.quorum.check_level(&mut self.nature);
                if self.quorum.is_settled(&self.nature) {
                    self.look();
                }
            }
            Happening::Revive(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                scheduler.revive(&mut self.nature);
            }
            Happening::Tell(session, message) => self.tell(session, message),
            Happening::Ended(session, end) => self.ended(session, end),
            Happening::Answer { scheduler, life, call, taken } => {
                let scheduler = &mut self.schedulers[usize::from(scheduler)];
                if scheduler.up && scheduler.life == life {
                    scheduler.answered(call, taken, &mut self.nature);
                }
            }
            Happening::Container(agent, id, event) => {
                self.agents[usize::from(agent)].process(&id, event, &mut self.nature);
            }
            Happening::Ask { master, request } => self.ask(master, *request),
            Happening::FromAgent { master, session, message } => {
                self.quorum.masters[usize::from(master)].receive(
                    session,
                    *message,
                    &mut self.nature,
                );
            }
            Happening::Read { master, known } => {
                self.quorum.masters[usize::from(master)].read(known, &self.nature);
            }
            Happening::Upgrade(master) => {
                self.quorum.masters[usize::from(master)]
                    .set_max_level(FeatureLevel::LATEST, &mut self.nature);
            }
            Happening::Restore => act::restore(self),
        }
    }

    /// A client asks one of the masters for the state.
    fn read(&mut self) {
        let Some(master) = self.nature.dice.pick(&self.nature.masters).copied() else { return };
        let (delay_ms, known) = (self.nature.delay_ms(), self.nature.oracle.reads.known());
        self.nature.after(delay_ms, Happening::Read { master, known });
    }

    fn ask(&mut self, master: u8, mut request: Request) {
        let master = &mut self.quorum.masters[usize::from(master)];
        if let Some(call) = &mut request.call {
            let streams = &self.nature.oracle.streams;
            call.is_late = streams.is_replaced(call.framework, request.session);
        }
        if master.up {
            self.nature.note(format_args!("master {} receives {request}", master.id));
            master.ask(request, &mut self.nature);
        }
    }

    fn start(&mut self, place: Place) {
        let nature = &mut self.nature;
        match place {
            Place::Master(id) => {
                let master = &mut self.quorum.masters[usize::from(id)];
                if !master.up && nature.masters.contains(&id) {
                    master.start(nature);
                }
            }
            Place::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if !agent.up {
                    agent.start(nature);
                }
            }
            Place::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if !scheduler.up {
                    scheduler.start(nature);
                }
            }
        }
    }

    fn beat(&mut self, place: Place, life: u32) {
        match place {
            Place::Master(id) => {
                let master = &mut self.quorum.masters[usize::from(id)];
                if master.up && master.life == life {
                    master.beat(&mut self.nature);
                }
            }
            Place::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.life == life {
                    agent.beat(&mut self.nature);
                }
            }
            Place::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.life == life {
                    scheduler.beat(&mut self.nature);
                    act::habit(self, number);
                    self.read();
                }
            }
        }
    }

    /// Looks at what a leader that decides undisturbed must have brought about.
    fn look(&mut self) {
        let now = self.nature.now;
        self.nature.oracle.waited(now);
        for scheduler in &self.schedulers {
            if let Some(offer) = scheduler.unheard(self.nature.oracle.state(), &self.nature) {
                let text = format!("scheduler {} did not receive offer {offer}", scheduler.number);
                self.nature.oracle.fail("outstanding offers are delivered", text);
            }
        }
    }

    fn tell(&mut self, session: statemachine::Session, message: ToClient) {
        let nature = &mut self.nature;
        if !nature.network.listens(session, End::Client) {
            return;
        }
        let Some(stream) = nature.network.stream(session) else { return };
        let (place, life) = stream.client;
        nature.note(format_args!("{place:?} receives {message} on {session}"));
        match place {
            Place::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.life == life {
                    agent.hear(session, message, nature);
                }
            }
            Place::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.life == life {
                    scheduler.hear(session, message, nature);
                }
            }
            Place::Master(_) => {}
        }
    }

    fn ended(&mut self, session: statemachine::Session, end: End) {
        let Some(stream) = self.nature.network.end(session, end) else { return };
        let nature = &mut self.nature;
        match (end, stream.client) {
            (End::Master, _) => {
                let (id, life) = stream.master;
                let master = &mut self.quorum.masters[usize::from(id)];
                if master.up && master.life == life {
                    master.ended(session, nature);
                }
            }
            (End::Client, (Place::Agent(number), life)) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.life == life {
                    agent.ended(session, nature);
                }
            }
            (End::Client, (Place::Scheduler(number), life)) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.life == life {
                    scheduler.ended(session, nature);
                }
            }
            (End::Client, (Place::Master(_), _)) => {}
        }
    }

    /// All faults are over.
    fn calm(&mut self) {
        self.nature.note(format_args!("calm"));
        self.nature.calm = true;
        self.nature.network.mend_all();
        self.quorum.calm();
        let now = self.nature.now;
        for master in &mut self.quorum.masters {
            master.fill_disk(0);
            master.set_max_level(FeatureLevel::LATEST, &mut self.nature);
            let mut faults = self.nature.executor.faults(master.id);
            faults.slow_until = 0;
            if faults.paused_until > now {
                // it goes on from now, with all that was put off, and is not yet settled
                let is_its = |it: &Happening| master_of(it) == Some(master.id);
                self.nature.agenda.bring_forward(faults.paused_until, now, is_its);
                faults.paused_until = now;
            }
        }
        for place in self.places() {
            self.start(place);
        }
    }
}

/// The master whose doing this is; it waits while that one is paused.
fn master_of(happening: &Happening) -> Option<u8> {
    match happening {
        Happening::Beat(Place::Master(id), _) => Some(*id),
        Happening::FromAgent { master, .. }
        | Happening::Ask { master, .. }
        | Happening::Read { master, .. } => Some(*master),

        _ => None,
    }
}

/// The leader's flags, with time-outs short enough for all of them to fire in a run.
fn settings() -> Settings {
    Settings {
        agent_reregister_timeout_ms: AGENT_TIMEOUT_MS,
        framework_reconnect_timeout_ms: RECONNECT_TIMEOUT_MS,
        framework_failover_minimum_ms: 20_000,
        offer_timeout_ms: Some(OFFER_TIMEOUT_MS),
        allocation_interval_ms: 1_000,
        retention: statemachine::Retention {
            completed_frameworks: 5,
            completed_tasks_per_framework: 10,
            completed_task_age_ms: Some(20_000),
            completed_framework_age_ms: Some(30_000),
        },
        ..Settings::default()
    }
}
