//! Failures and skips are queued for webhooks in the entry that records them.

use platform_state::failover;
use platform_state::webhooks::{Command, Kind, Subscription};
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, TaskState, Time};

use super::AGENT;
use super::jobs::{end_all, every};
use crate::model::{JobSpec, Missed, Overlap, Scale};
use crate::testing::{Harness, job_spec, spec};
use crate::{Event, jobs, services};

fn with_webhook() -> Harness {
    with_webhook_for(&[])
}

fn with_webhook_for(kinds: &[Kind]) -> Harness {
    let mut harness = Harness::new(&[AGENT]);
    let subscription = Subscription {
        url: "https://a.test".into(),
        kinds: kinds.iter().copied().collect(),
        ..Subscription::default()
    };
    for command in [
        Command::ChangeWebhookHosts { allowed: vec!["a.test".into()], revoked: Vec::new() },
        Command::SetWebhook { webhook: "ops".into(), subscription },
    ] {
        harness.request(&services::Command::Platform(command.into())).expect("accepted");
    }
    harness
}

fn pending(harness: &Harness) -> Vec<String> {
    let pending = harness.state().platform.webhooks.webhooks["ops"].pending.values();
    pending.map(|it| format!("{}: {}", it.kind.as_str(), it.summary)).collect()
}

#[test]
fn only_a_failed_run_is_reported() {
    let mut harness = with_webhook();
    for state in [TaskState::Finished, TaskState::Failed] {
        harness.start_job("a", JobSpec { count: 2, parallelism: 2, ..job_spec() });
        end_all(&mut harness, "a", state);
    }
    harness.start_job("a", job_spec());
    harness.request_jobs(&jobs::Command::Stop("a".into()));
    harness.run(2, |_| ());
    harness.restart_scheduler();
    assert_eq!(pending(&harness), ["run-failed: Run 2 of job a failed: 2 of 2 indexes failed."]);
}

#[test]
fn a_success_is_reported_once_to_a_webhook_that_asks_for_it() {
    let mut harness = with_webhook_for(&[Kind::RunSucceeded]);
    for state in [TaskState::Failed, TaskState::Finished] {
        harness.start_job("a", JobSpec { count: 2, parallelism: 2, ..job_spec() });
        end_all(&mut harness, "a", state);
    }
    harness.restart_scheduler();
    assert_eq!(pending(&harness), ["run-succeeded: Run 2 of job a succeeded."]);
}

#[test]
fn slots_that_do_not_run_to_their_end_are_reported() {
    for (overlap, late_ms, expected) in [
        (Overlap::Replace, 0, "run-failed: Run 1 of job a was replaced"),
        (Overlap::Skip, 0, "run-skipped: Job a skipped a run"),
        (Overlap::Allow, 120_000, "run-missed: Job a missed a run."),
    ] {
        let mut harness = with_webhook();
        let spec = JobSpec { overlap, missed: Missed::Skip, ..every(&harness, "PT1H") };
        harness.define_job("a", spec);
        harness.pass_ms(3_600_000 + late_ms);
        harness.run(2, |_| ());
        assert!(
            matches!(&pending(&harness)[..], [it] if it.starts_with(expected)),
            "{:?}",
            pending(&harness)
        );
    }
}

#[test]
fn a_failed_deployment_is_reported() {
    let (mut harness, mut stuck) = (with_webhook(), spec(0));
    stuck.update.deadline_ms = Some(2000);
    harness.deploy("web", stuck, Scale::Count(9));
    harness.run(8, |_| ());
    assert_eq!(pending(&harness), ["deployment-failed: The deployment of service /web failed."]);
}

#[test]
fn a_failover_reports_its_lost_writes_whatever_the_webhook_selects() {
    let harness = with_webhook_for(&[Kind::RunFailed]);
    let failover = failover::Failover {
        services: vec!["/shop/db".into()],
        reservations: Vec::new(),
        former: AgentId(0),
        former_host: "host2".into(),
        target_host: "host3".into(),
        saved_at: Time(1000),
        stopped_at: Time(41_000),
        completed_at: Some(Time(60_000)),
        failures: [].into(),
    };
    let event = failover::Event::FailoverCompleted { transfer: 1, failover: failover.into() };
    let (mut state, event) = (harness.state().clone(), Event::Platform(event.into()));
    let notice =
        |level| jobs::notice((harness.state(), harness.cluster()), (Time(60_000), level), &event);
    assert_eq!(notice(FeatureLevel::MINIMUM), None, "the previous release lacks this kind");
    crate::apply(&mut state, Time(60_000), &notice(FeatureLevel::LATEST).expect("a notification"));
    let mut pending = state.platform.webhooks.webhooks["ops"].pending.values();
    let sent = pending.next().map(|it| (it.kind, &*it.summary));
    let text =
        "/shop/db lost up to 40 s of writes in a failover. Only the copy on host host2 has them.";
    assert_eq!((sent, pending.count()), (Some((Kind::DataLost, text)), 0));
}
