//! The built-in scheduler deploys services and runs jobs under faults.

use proptests::{
    Action, Definition, JobChange, Kind, Plan, ServiceChange, Shape, Step, Subject, run,
};

const SHAPE: Shape = Shape { masters: 3, agents: 3, schedulers: 1, tasks: 2 };

#[test]
fn generated_plans_keep_the_invariants() {
    for seed in 0..3 {
        let outcome = run(&Plan::generate(seed, SHAPE).with_services(), None, false);
        let again =
            format!("--services --seed {seed} --seeds 1 --agents 3 --schedulers 1 --tasks 2");
        assert_eq!(outcome.violation, None, "cargo run -p proptests -- {again}");
    }
}

#[test]
fn updates_of_every_kind_continue_after_a_failover() {
    let kinds = [Kind::Stateless, Kind::Unique, Kind::Stateful, Kind::PerAgent, Kind::Pod];
    let update = move |pick: u8| {
        let definition =
            Definition { health_failures: 0, ..Definition::of(kinds[usize::from(pick)], 3) };
        Action::ChangeService { pick, change: ServiceChange::Deploy(definition) }
    };
    let updates = |after_ms| {
        (0..5).map(move |pick| Step {
            after_ms: if pick == 0 { after_ms } else { 0 },
            action: update(pick),
        })
    };
    let crash = Step { after_ms: 300, action: Action::CrashLeader { down_ms: 2_000 } };
    let steps = updates(5_000).chain(updates(5_000)).chain([crash]).collect();
    let outcome = run(&Plan { seed: 1, shape: SHAPE, steps }, None, true);
    assert_eq!(outcome.violation, None);
    let launches = outcome.trace.iter().filter(|it| it.contains("launches service_")).count();
    assert_eq!(launches, 5 * 3 * 2, "each instance starts once per version");
}

#[test]
fn an_eviction_and_a_schedule_continue_after_a_failover() {
    let start = |after_ms, pick| Step {
        after_ms,
        action: Action::ChangeJob { pick, change: JobChange::Run },
    };
    let crash = Step { after_ms: 200, action: Action::CrashMasters { down_ms: 12_000 } };
    let steps = vec![start(5_000, 1), start(0, 3), start(300, 4), crash, start(20_000, 0)];
    let outcome = run(&Plan { seed: 1, shape: Shape { agents: 1, ..SHAPE }, steps }, None, true);
    assert_eq!(outcome.violation, None);
    for event in ["TasksPreempted", "ClaimReleased", "SlotsSkipped"] {
        assert!(outcome.trace.iter().any(|it| it.contains(event)), "no {event}");
    }
}

#[test]
fn the_administrator_changes_every_subject_across_a_failover_and_a_restore() {
    let commands = || {
        let subjects = Subject::ALL.into_iter().cycle().take(8 * Subject::ALL.len());
        subjects.map(|subject| Step { after_ms: 80, action: Action::Administer { subject } })
    };
    let faults = [Action::CrashLeader { down_ms: 1_000 }, Action::Restore { after_ms: 2_000 }];
    let phases = faults.map(|action| commands().chain([Step { after_ms: 1, action }]));
    let steps = phases.into_iter().flatten().chain(commands()).collect();
    let outcome = run(&Plan { seed: 1, shape: SHAPE, steps }, None, true);
    assert_eq!(outcome.violation, None);
    let events = "NodeJoined TokensRevoked MembershipChanged ValuesResealed SubnetAssigned \
                  AddressAssigned HostAssigned ImagePushed RestoreDetected";
    for event in events.split(' ') {
        assert!(outcome.trace.iter().any(|it| it.contains(event)), "no {event}");
    }
}

#[test]
fn certificates_are_ordered_and_renewed_across_failovers() {
    let change =
        Step { after_ms: 1_500, action: Action::Administer { subject: Subject::Certificates } };
    let crash = Step { after_ms: 300, action: Action::CrashLeader { down_ms: 1_000 } };
    let mut missing = vec![
        "AcmeAccountRegistered",
        "CertificateOrdered",
        "CertificateOrderFailed",
        "CertificateRenewalScheduled",
    ];
    for seed in 0..10 {
        let steps = [change, change, change, change, crash].repeat(4);
        let outcome =
            run(&Plan { seed, shape: Shape { agents: 1, tasks: 0, ..SHAPE }, steps }, None, true);
        assert_eq!(outcome.violation, None, "seed {seed}");
        missing.retain(|event| !outcome.trace.iter().any(|line| line.contains(event)));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run has {missing:?}");
}

#[test]
fn a_dead_host_leaves_discovery_while_the_journal_is_ahead_or_lacks_its_service() {
    let change = ServiceChange::Deploy(Definition::of(Kind::Unique, 3));
    let deploy = (4_000, Action::ChangeService { pick: 0, change });
    let clock = |after_ms, ahead_ms| (after_ms, Action::SetClock { pick: 0, ahead_ms });
    let ahead = vec![
        deploy,
        clock(2_000, 25_000),
        (0, Action::CrashMasters { down_ms: 100 }),
        clock(3_000, 0),
    ];
    let restored = vec![(4_000, Action::Restore { after_ms: 7_000 }), deploy];
    for (mut steps, event) in [(ahead, "InstanceContactChanged"), (restored, "StrayContactChanged")]
    {
        steps.push((10_000, Action::RebootAgent { pick: 0, down_ms: 20_000 }));
        steps.push((12_000, Action::Reconcile { pick: 0 }));
        let steps = steps.into_iter().map(|(after_ms, action)| Step { after_ms, action }).collect();
        let outcome =
            run(&Plan { seed: 1, shape: Shape { masters: 1, ..SHAPE }, steps }, None, true);
        assert_eq!(outcome.violation, None);
        assert!(outcome.trace.iter().any(|line| line.contains(event)), "no {event}");
    }
}
