//! The simulation's event loop.

use statemachine::LeaderSettings;
use statemachine::cluster::FeatureLevel;

use crate::act;
use crate::bug::Bug;
use crate::client::metered_file::{HOST_MB, LINK_MBITS};
use crate::client::site::Site;
use crate::client::{
    Agent, Deployer, Operator, Project, QuorumOperator, Scheduler, administrator, job_owner,
    remedies,
};
use crate::cluster::{AGENT_TIMEOUT_MS, OFFER_TIMEOUT_MS, Quorum, RECONNECT_TIMEOUT_MS};
use crate::environment::Environment;
use crate::plan::Plan;
use crate::sim_event::{End, Endpoint, Request, SimEvent, ToClient};
use crate::storage;
use crate::trace::Trace;

/// The cluster and its environment.
#[derive(Debug)]
pub struct World {
    /// Time, randomness, network and oracle.
    pub env: Environment,
    /// The masters.
    pub quorum: Quorum,
    /// The agents.
    pub agents: Vec<Agent>,
    /// The schedulers.
    pub schedulers: Vec<Scheduler>,
    /// The operator.
    pub operator: Operator,
    /// The operator of the quorum.
    pub quorum_operator: QuorumOperator,
    /// The user of the services.
    pub deployer: Deployer,
    /// The user of the Compose project.
    pub project: Project,
    /// The user of the monitored servers.
    pub site: Site,
    pub(crate) plan: Plan,
}

impl World {
    /// Creates the initial world of a plan, in which all processes are about to start.
    pub fn new(plan: &Plan, bug: Option<Bug>, trace: Trace) -> Self {
        let mut env = Environment::new(plan, settings(), bug, trace);
        let shape = plan.shape;
        let agents = (0..shape.agents).map(|number| {
            let (cpus, mem) = (env.rng.between(3, 8), env.rng.between(1024, 4096));
            let scarce = if env.is_metered {
                format!("mem:{HOST_MB};network_bandwidth:{LINK_MBITS}")
            } else {
                format!("mem:{mem}")
            };
            Agent::new(number, &format!("cpus:{cpus};{scarce};disk:1000;ports:[31000-31100]"))
        });
        let agents = agents.collect();
        let schedulers = (0..shape.schedulers)
            .map(|number| Scheduler::new(number, shape.tasks, &mut env))
            .collect();
        let quorum = Quorum::new(shape.masters, &mut env);
        let mut world = Self {
            env,
            quorum,
            agents,
            schedulers,
            operator: Operator::default(),
            quorum_operator: QuorumOperator::default(),
            deployer: Deployer::default(),
            project: Project::default(),
            site: Site::default(),
            plan: plan.clone(),
        };
        world.start_all();
        world
    }

    fn start_all(&mut self) {
        for endpoint in self.endpoints() {
            let delay_ms = self.env.rng.between(1, 200);
            self.env.after(delay_ms, SimEvent::Start(endpoint));
        }
        self.env.after(0, SimEvent::Act(0));
        self.env.after(0, SimEvent::Operate);
    }

    /// Returns all processes and hosts.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        let masters = self.env.masters.iter().copied().map(Endpoint::Master);
        let agents = (0..self.plan.shape.agents).map(Endpoint::Agent);
        let schedulers = (0..self.plan.shape.schedulers).map(Endpoint::Scheduler);
        masters.chain(agents).chain(schedulers).collect()
    }

    /// Handles the next event. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        let Some(next_ms) = self.env.event_queue.next_at() else { return false };
        self.env.now = self.env.executor.advance(next_ms);
        self.env.oracle.damping.now = Some(self.env.now);
        self.quorum.run(&mut self.env);
        storage::check(&mut self.env);
        if self.env.now < next_ms {
            return true;
        }
        let Some((at_ms, sim_event)) = self.env.event_queue.take_next() else { return false };
        if let Some(master) = master_of(&sim_event) {
            let until = self.env.executor.faults(master).paused_until;
            if until > at_ms {
                self.env.event_queue.plan(until, sim_event);
                return true;
            }
        }
        self.dispatch(sim_event);
        self.quorum.run(&mut self.env);
        true
    }

    fn dispatch(&mut self, sim_event: SimEvent) {
        match sim_event {
            SimEvent::Act(step) => act::step(self, step),
            SimEvent::HealAll => self.heal_all(),
            SimEvent::Start(endpoint) => self.start(endpoint),
            SimEvent::HealPartition(cut) => self.env.network.heal(cut),
            SimEvent::Flap(endpoint, until) => act::flap(self, endpoint, until),
            SimEvent::Tick(endpoint, generation) => self.tick(endpoint, generation),
            SimEvent::Operate => self.operate(),
            SimEvent::User(request) if !self.env.healed => {
                request.send(&self.quorum, &mut self.env);
            }
            SimEvent::User(_) => {}
            SimEvent::Revive(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                scheduler.revive(&mut self.env);
            }
            SimEvent::ToStream(session, message) => self.send_to_client(session, message),
            SimEvent::Ended(session, end) => self.ended(session, end),
            SimEvent::Response { scheduler, generation, call, accepted } => {
                let scheduler = &mut self.schedulers[usize::from(scheduler)];
                if scheduler.up && scheduler.generation == generation {
                    scheduler.answered(call, accepted, &mut self.env);
                }
            }
            SimEvent::Container(agent, id, event) => {
                self.agents[usize::from(agent)].process(&id, event, &mut self.env);
            }
            SimEvent::Ask { master, request } => self.ask(master, *request),
            SimEvent::FromAgent { master, session, message } => {
                self.quorum.masters[usize::from(master)].receive(session, *message, &mut self.env);
            }
            SimEvent::Read { master, known } => {
                self.quorum.masters[usize::from(master)].read(known, &self.env);
            }
            SimEvent::Upgrade(master) => {
                self.quorum.masters[usize::from(master)]
                    .set_max_level(FeatureLevel::LATEST, &mut self.env);
            }
            SimEvent::CorrectClock(master) => self.env.executor.faults(master).step_ms = 0,
            SimEvent::Restore => act::restore(self),
        }
    }

    /// Runs the periodic work of the operators and users, and the periodic checks.
    fn operate(&mut self) {
        let (env, leader) = (&mut self.env, self.quorum.leader());
        let leader_id = leader.map(|it| it.id);
        self.operator.tick(leader_id, env);
        for agent in &self.agents {
            if let Some((leader, session)) = leader.zip(agent.session()) {
                leader.report_disk(session, agent.is_full(env));
            }
        }
        let settled_since =
            leader.filter(|_| self.quorum.is_settled(env)).map(|it| it.settled_since);
        env.oracle.workloads.outages.sample(leader.is_some(), env.now);
        env.oracle.discover(&env.network, settled_since, env.now);
        self.quorum_operator.tick(&mut self.quorum, env);
        remedies::confirm_restore(&self.agents, &self.quorum, env);
        env.platform.tick(&mut env.oracle, &env.network, env.now, env.healed);
        storage::tick(self.agents.iter().filter_map(Agent::session), env);
        if env.healed {
            storage::operator::tick(&self.quorum, env);
            let is_leaving = self.schedulers.iter().all(|it| it.leaving);
            crate::client::repeat_teardowns(&self.schedulers, leader_id, env);
            administrator::tick(self.deployer.needs_secret(), is_leaving, &self.quorum, env);
            self.deployer.tick(is_leaving, &self.quorum, env);
            if self.agents.iter().all(|it| it.session().is_some()) {
                remedies::release_held_instances(&self.agents, &self.quorum, env);
                self.site.tick(is_leaving, &self.quorum, env);
                self.project.tick(is_leaving, &self.agents, &self.quorum, env);
            }
            if is_leaving {
                job_owner::remove_all(&self.quorum, env);
                remedies::wipe_retained(&self.quorum, env);
            }
        }
        self.quorum.tick_reversion(env);
        self.quorum.check_level(env);
        if self.quorum.is_settled(env) {
            self.check_liveness();
        }
    }

    /// Sends a read to one of the masters.
    fn read(&mut self) {
        let Some(master) = self.env.rng.pick(&self.env.masters).copied() else { return };
        let (delay_ms, known) = (self.env.delay_ms(), self.env.oracle.reads.known());
        self.env.after(delay_ms, SimEvent::Read { master, known });
    }

    fn ask(&mut self, master: u8, mut request: Request) {
        let master = &mut self.quorum.masters[usize::from(master)];
        if let Some(call) = &mut request.call {
            let streams = &self.env.oracle.streams;
            call.is_late = streams.is_replaced(call.framework, request.session);
        }
        if master.up {
            self.env.note(format_args!("master {} receives {request}", master.id));
            master.ask(request, &mut self.env);
        }
    }

    fn start(&mut self, endpoint: Endpoint) {
        let env = &mut self.env;
        match endpoint {
            Endpoint::Master(id) => {
                let master = &mut self.quorum.masters[usize::from(id)];
                if !master.up && env.masters.contains(&id) {
                    // The simulation has no `clock` file, so only a majority can outvote a restarted master.
                    if self.quorum.voters.len() < 3 {
                        env.executor.faults(id).step_ms = 0;
                    }
                    master.start(env);
                }
            }
            Endpoint::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if !agent.up {
                    agent.start(env);
                }
            }
            Endpoint::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if !scheduler.up {
                    scheduler.start(env);
                }
            }
        }
    }

    fn tick(&mut self, endpoint: Endpoint, generation: u32) {
        match endpoint {
            Endpoint::Master(id) => {
                let master = &mut self.quorum.masters[usize::from(id)];
                if master.up && master.generation == generation {
                    master.tick(&mut self.env);
                }
            }
            Endpoint::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.generation == generation {
                    agent.tick(&mut self.env);
                }
            }
            Endpoint::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.generation == generation {
                    scheduler.tick(&mut self.env);
                    act::behavior(self, number);
                    self.read();
                }
            }
        }
    }

    /// Checks the invariants that require a stable leader.
    fn check_liveness(&mut self) {
        let now = self.env.now;
        self.env.oracle.waited(now);
        for scheduler in &self.schedulers {
            if let Some(offer) = scheduler.undelivered_offer(self.env.oracle.state(), &self.env) {
                let text = format!("scheduler {} did not receive offer {offer}", scheduler.number);
                self.env.oracle.fail("outstanding offers are delivered", text);
            }
        }
    }

    fn send_to_client(&mut self, session: statemachine::Session, message: ToClient) {
        let env = &mut self.env;
        if !env.network.listens(session, End::Client) {
            return;
        }
        let Some(stream) = env.network.stream(session) else { return };
        let (endpoint, generation) = stream.client;
        env.note(format_args!("{endpoint:?} receives {message} on {session}"));
        match endpoint {
            Endpoint::Agent(number) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.generation == generation {
                    agent.receive_message(session, message, env);
                }
            }
            Endpoint::Scheduler(number) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.generation == generation {
                    scheduler.receive_message(session, message, env);
                }
            }
            Endpoint::Master(_) => {}
        }
    }

    fn ended(&mut self, session: statemachine::Session, end: End) {
        let Some(stream) = self.env.network.end(session, end) else { return };
        let env = &mut self.env;
        match (end, stream.client) {
            (End::Master, _) => {
                let (id, generation) = stream.master;
                let master = &mut self.quorum.masters[usize::from(id)];
                if master.up && master.generation == generation {
                    master.ended(session, env);
                }
            }
            (End::Client, (Endpoint::Agent(number), generation)) => {
                let agent = &mut self.agents[usize::from(number)];
                if agent.up && agent.generation == generation {
                    agent.ended(session, env);
                }
            }
            (End::Client, (Endpoint::Scheduler(number), generation)) => {
                let scheduler = &mut self.schedulers[usize::from(number)];
                if scheduler.up && scheduler.generation == generation {
                    scheduler.ended(session, env);
                }
            }
            (End::Client, (Endpoint::Master(_), _)) => {}
        }
    }

    /// Ends all faults.
    fn heal_all(&mut self) {
        self.env.note(format_args!("calm"));
        self.env.healed = true;
        self.env.network.heal_all();
        self.quorum.heal_all();
        let now = self.env.now;
        for master in &mut self.quorum.masters {
            master.fill_disk(0);
            master.secure_power();
            master.set_max_level(FeatureLevel::LATEST, &mut self.env);
            let mut faults = self.env.executor.faults(master.id);
            (faults.slow_until, faults.step_ms) = (0, 0);
            if faults.paused_until > now {
                // It resumes now with its postponed events, and is not yet stable.
                let is_for_master = |it: &SimEvent| master_of(it) == Some(master.id);
                self.env.event_queue.bring_forward(faults.paused_until, now, is_for_master);
                faults.paused_until = now;
            }
        }
        for endpoint in self.endpoints() {
            self.start(endpoint);
        }
    }
}

/// Returns the master that handles an event, which is postponed while that master is paused.
fn master_of(sim_event: &SimEvent) -> Option<u8> {
    match sim_event {
        SimEvent::Tick(Endpoint::Master(id), _) => Some(*id),
        SimEvent::FromAgent { master, .. }
        | SimEvent::Ask { master, .. }
        | SimEvent::Read { master, .. } => Some(*master),

        _ => None,
    }
}

/// Returns the leader's flags, with timeouts short enough for all of them to fire in a run.
fn settings() -> LeaderSettings {
    LeaderSettings {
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
        ..LeaderSettings::default()
    }
}
