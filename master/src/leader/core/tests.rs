//! Tests of the leader's pure core.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use statemachine::cluster::Lead;
use statemachine::{AgentId, Capabilities, Session, agent};

/// Returns a newly elected leader of cluster `c`.
fn leader() -> Core<u32> {
    let mut core = Core::new(State::default(), Arc::new(LeaderSettings::default()));
    let (proposal, release) = core.turn(Time(1000), 1, [input(0, lead())]);
    assert_eq!(proposal.expect("an election").sequence, 1);
    assert!(release.is_none(), "nothing is released before the commit");
    core
}

fn lead() -> Command {
    Lead { term: 1, leader: 1, cluster: "c".into(), public: None }.into()
}

fn register(session: u64) -> Command {
    describe(session, 0)
}

/// Registers an agent whose description has a payload of this size.
fn describe(session: u64, bytes: usize) -> Command {
    agent::Register {
        agent: None,
        process: None,
        description: agent::Description {
            hostname: "h".into(),
            address: "h:1".into(),
            version: "0".into(),
            capabilities: Capabilities::default(),
            resources: statemachine::resources::Resources::default(),
            attributes: Vec::new(),
            domain: None,
            speaks_tls: false,
            tells_stops: false,
            payload: vec![7; bytes].into(),
        },
        session: Session(session),
        tasks: Vec::new(),
        executors: Vec::new(),
        running: std::collections::BTreeSet::new(),
        last_launch: statemachine::EventNumber(0),
        estimate: statemachine::resources::Resources::default(),
        checkpointed: statemachine::resources::Resources::default(),
    }
    .into()
}

/// Returns a command that is rejected, so that its reply depends on no event.
fn rejected_command() -> Command {
    agent::Disconnect { agent: AgentId(99), session: Session(0), cause: agent::Cause::Closed }
        .into()
}

fn input(ticket: u32, command: Command) -> Input<u32> {
    Input { command, caller: Caller::default(), ticket }
}

fn tickets(releases: &[Release<u32>]) -> Vec<u32> {
    releases.iter().flat_map(|release| &release.decided).filter_map(|it| it.ticket).collect()
}

#[test]
fn replies_are_released_in_order_after_earlier_batches_commit() {
    let mut core = leader();
    let (proposal, release) =
        core.turn(Time(1001), 1, [input(1, register(1)), input(2, rejected_command())]);
    assert!(proposal.is_some() && release.is_none());
    let (proposal, release) = core.turn(Time(1002), 1, [input(3, rejected_command())]);
    assert!(proposal.is_none(), "a rejection has no events");
    assert!(release.is_none(), "the decision depends on an uncommitted batch");
    assert_eq!(tickets(&core.committed(1)), [0]);
    assert_eq!(tickets(&core.committed(2)), [1, 2, 3]);
    let (proposal, release) = core.turn(Time(1003), 1, [input(4, rejected_command())]);
    assert!(proposal.is_none());
    assert_eq!(tickets(&[release.expect("nothing to wait for")]), [4]);
}

#[test]
fn a_later_commit_releases_all_before_it() {
    let mut core = leader();
    core.turn(Time(1001), 1, [input(1, register(1))]);
    core.turn(Time(1002), 1, [input(2, register(2))]);
    assert_eq!(tickets(&core.committed(3)), [0, 1, 2]);
    assert!(core.committed(2).is_empty());
}

#[test]
fn the_window_is_bounded() {
    let mut core = leader();
    let mut in_flight = 1;
    while !core.is_full() {
        core.turn(Time(1001), 1, [input(in_flight, register(u64::from(in_flight)))]);
        in_flight += 1;
    }
    assert_eq!(in_flight as usize, WINDOW_BATCHES);
    core.committed(1);
    assert!(!core.is_full());
}

#[test]
fn an_oversized_record_is_rejected_and_undone() {
    let (mut core, mut other) = (leader(), leader());
    let large = describe(2, RECORD_BYTES_MAX);
    let (proposal, _) =
        core.turn(Time(1001), 1, [input(1, register(1)), input(2, large), input(3, register(3))]);
    let (expected, _) = other.turn(Time(1001), 1, [input(1, register(1)), input(3, register(3))]);
    assert_eq!(proposal, expected);
    assert_eq!(core.state().digest(), other.state().digest());
    let releases = core.committed(2);
    let decided = releases.iter().flat_map(|release| &release.decided);
    let replies = decided.filter_map(|it| Some((it.ticket?, it.outcome.is_ok())));
    assert_eq!(replies.collect::<Vec<_>>(), [(0, true), (1, true), (2, false), (3, true)]);
}

#[test]
fn a_full_batch_takes_no_more() {
    let mut core = leader();
    let half = BATCH_BYTES / 2;
    let mut inputs = (1..=3).map(|ticket| input(ticket, describe(ticket.into(), half)));
    let (proposal, _) = core.turn(Time(1001), 1, &mut inputs);
    let payload = proposal.expect("a batch").payload;
    assert!((BATCH_BYTES..journal::MAX_PROPOSAL_BYTES).contains(&payload.len()));
    assert_eq!(inputs.next().map(|input| input.ticket), Some(3));
    assert!(core.is_due(Time(1001)), "nothing was allocated yet");
    core.turn(Time(1002), 1, []);
    assert!(!core.is_due(Time(1002)));
}

#[test]
fn time_never_runs_behind_the_last_batch() {
    let mut core = leader();
    let (proposal, _) = core.turn(Time(5), 1, [input(1, register(1))]);
    let batch = Batch::decode(&proposal.expect("a batch").payload).expect("a valid batch");
    assert_eq!(batch.at, Time(1000));
}

#[test]
fn due_deadlines_fire_without_input() {
    let mut core = leader();
    core.turn(Time(2000), 1, [input(1, register(1))]);
    let gone =
        agent::Disconnect { agent: AgentId(0), session: Session(1), cause: agent::Cause::Closed };
    core.turn(Time(3000), 1, [input(2, gone.into())]);
    let due = Time(3000).after_ms(LeaderSettings::default().agent_reregister_timeout_ms);
    assert!(core.is_due(due));
    core.turn(due, 1, []);
    let agent = core.state().agents.get(&AgentId(0)).expect("still there");
    assert_eq!(agent.unreachable_since, Some(due));
}

#[test]
fn applying_the_proposals_reproduces_the_working_state() {
    let mut core = leader();
    let mut replica = State::default();
    let mut apply_proposal = |proposal: Option<Proposal>| {
        let batch = Batch::decode(&proposal.expect("a batch").payload).expect("a valid batch");
        batch.apply(&mut replica);
        replica.digest()
    };
    let mut fresh = Core::new(State::default(), Arc::new(LeaderSettings::default()));
    apply_proposal(fresh.turn(Time(1000), 1, [input(0, lead())]).0);
    let (proposal, _) = core.turn(Time(1001), 1, [input(1, register(1)), input(2, register(2))]);
    assert_eq!(apply_proposal(proposal), core.state().digest());
}

proptest! {
    /// For any order of commands and commits, each reply is released once, in order, and only after all earlier
    /// decisions are committed.
    #[test]
    fn every_reply_is_released_once_and_in_order(
        steps in vec((any::<bool>(), vec(any::<bool>(), 0..4)), 0..60),
    ) {
        let mut core = leader();
        let (mut submitted, mut proposed, mut committed) = (1, 1, 0);
        let mut replied = Vec::new();
        for (commits, commands) in steps {
            if commits || core.is_full() {
                committed = proposed.min(committed + 1);
                replied.extend(tickets(&core.committed(committed)));
                continue;
            }
            let first = submitted;
            submitted += commands.len() as u32;
            let inputs = (first..).zip(commands).map(|(ticket, changes)| {
                input(ticket, if changes { register(u64::from(ticket)) } else { rejected_command() })
            });
            let (proposal, release) = core.turn(Time(2000), 1, inputs);
            if let Some(proposal) = proposal {
                proposed += 1;
                prop_assert_eq!(proposal.sequence, proposed);
                prop_assert!(release.is_none());
            }
            if let Some(release) = release {
                prop_assert_eq!(committed, proposed);
                replied.extend(tickets(&[release]));
            }
        }
        replied.extend(tickets(&core.committed(proposed)));
        prop_assert_eq!(replied, (0..submitted).collect::<Vec<_>>());
    }
}

#[test]
fn a_reason_is_recorded_only_with_a_change() {
    let reasons = |command| {
        let mut core = leader();
        let caller = Caller { reason: Some("sale".into()), ..Caller::default() };
        let work = Work::Command(Input { caller, ..input(1, command) });
        let payload = core.iterate(Time(1001), 1, [work]).0.map_or_default(|it| it.payload);
        let records = scheduler_core::Entry::scheduler_records(&payload).expect("decodable");
        records.iter().filter_map(history::notes::reason_of).collect::<String>()
    };
    assert_eq!(reasons(register(1)), "sale");
    assert_eq!(reasons(rejected_command()), "");
}
