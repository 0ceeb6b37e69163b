//! Finds the frameworks of namespaces whose scheduler stays disconnected, whose tasks keep failing, or that block a drain.

use std::cmp::Reverse;

use platform_state::conditions::Code;
use protocol::v1::FrameworkInfo;
use scheduler_core::View;
use scheduler_core::operations::consent_wait;
use statemachine::framework::{Fate, Framework};
use statemachine::{Connection, Status, TaskState, Time};
use task_usage::names::framework_workload;

use super::findings::Findings;
use super::turns::WAIT_MS;

/// How long a scheduler may take to restart.
const RESTART_MS: u64 = 60_000;
/// The number of failed tasks without a finished one between them that are a problem.
const FAILURES_MIN: usize = 5;
/// How long a failure counts.
const FAILURE_MS: u64 = 600_000;

pub(super) fn check(view: View<'_>, findings: &mut Findings) {
    for framework in view.cluster.frameworks.values() {
        let Some(tenant) = framework.tenant() else { continue };
        let name = || {
            let info = protocol::pb::from_slice::<FrameworkInfo>(&framework.description.payload);
            framework_workload(&tenant.namespace, &info.unwrap_or_default().name)
        };
        let mut found = Vec::new();
        match (framework.connection, framework.disconnected_at) {
            (Connection::Connected(_), _) => {}
            // A scheduler that has done its work exits.
            _ if view.cluster.tasks_of(framework.id).next().is_none() => {}
            (Connection::Disconnected { .. }, Some(at))
                if findings.has_passed(at.after_ms(RESTART_MS), view.now) =>
            {
                let cause =
                    "its scheduler is disconnected; start it, or run `mesolith framework teardown`";
                found.push((Code::FRAMEWORK_DISCONNECTED, cause.to_owned()));
            }
            // An election restarts the timeouts, which must not end the condition.
            _ => findings.unknown(Code::FRAMEWORK_DISCONNECTED, &name()),
        }
        if let Some((until, message)) = failures(framework, view.now)
            && !findings.has_passed(until, view.now)
        {
            found.push((Code::FRAMEWORK_FAILING, format!("its tasks keep failing: {message}")));
        }
        let consents = view.cluster.maintenance.consents.iter();
        for ((agent, _), consent) in consents.filter(|(key, _)| key.1 == framework.id) {
            if consent
                .refused_at
                .is_some_and(|at| findings.has_passed(at.after_ms(WAIT_MS), view.now))
                && let Some(wait) = consent_wait(view.cluster, *agent, framework.id)
            {
                found.push((Code { kind: "framework", ..Code::STOP_BLOCKED }, wait.to_string()));
            }
        }
        for (code, cause) in found {
            let name = name();
            findings.add(code.of(&name, &cause).owned_by(&name));
        }
    }
}

/// Returns until when the latest failures are a problem, and the message of the last. Refused tasks count, and killed and lost ones do not.
fn failures(framework: &Framework, now: Time) -> Option<(Time, &str)> {
    let is_recent = |end: &&Status| end.at.after_ms(FAILURE_MS) > now;
    let ends = framework.completed.iter().rev().filter_map(|task| Some(&**task.statuses.last()?));
    let refusals = framework.outcomes.iter().rev().filter_map(|outcome| match &outcome.what {
        Fate::TaskRefused(refused) => Some(&*refused.status),
        _ => None,
    });
    let mut ends: Vec<_> =
        ends.take_while(is_recent).chain(refusals.take_while(is_recent)).collect();
    ends.sort_by_key(|end| Reverse(end.at));
    let mut failed = (ends.into_iter())
        .take_while(|end| end.state != TaskState::Finished)
        .filter(|end| matches!(end.state, TaskState::Failed | TaskState::Error));
    let (last, first) = (failed.next()?, failed.nth(FAILURES_MIN - 2)?);
    Some((first.at.after_ms(FAILURE_MS), last.message.as_deref().unwrap_or("no message")))
}

#[cfg(test)]
mod tests {
    use scheduler_core::Host;
    use scheduler_core::testing::Harness;
    use statemachine::FrameworkId;
    use statemachine::agent::{DrainAgent, DrainWithConsent};
    use statemachine::framework::{Disconnect, Tenant};
    use statemachine::maintenance::AnswerInverseOffers;

    use super::*;
    use crate::conditions::Survey;

    fn subscribe(harness: &mut Harness, role: &str, is_namespace: bool) -> FrameworkId {
        let world = &mut harness.host.world;
        let mut subscription = world.subscription(None, &[role]);
        let info = FrameworkInfo { name: "dask".into(), ..FrameworkInfo::default() };
        subscription.description.payload = protocol::pb::to_vec(&info).into();
        subscription.description.failover_timeout_ms = 10 * FAILURE_MS;
        subscription.description.tenant =
            is_namespace.then(|| Tenant { namespace: role.into(), created_at: Time(0) });
        world.subscribe(subscription)
    }

    /// Lists the problems of frameworks, each with its namespace.
    fn current(harness: &Harness) -> Vec<String> {
        let survey = Survey::new(harness.state(), harness.host.view(), None);
        let own = survey.current().filter(|(_, problem)| &*problem.kind == "framework");
        own.map(|(key, problem)| format!("{key} in {}", problem.namespace().unwrap_or_default()))
            .collect()
    }

    #[test]
    fn a_scheduler_of_a_namespace_may_restart_but_not_stay_disconnected() {
        let mut harness = Harness::new(&[]);
        for (role, is_namespace) in [("shop", true), ("spark", false), ("idle", true)] {
            let framework = subscribe(&mut harness, role, is_namespace);
            if role != "idle" {
                harness.host.world.agent("cpus:1;mem:64");
                harness.host.world.run(framework, "cpus:1;mem:64");
            }
            let session =
                harness.host.world.state.frameworks[&framework].session().expect("connected");
            harness.host.world.must(Disconnect { framework, session });
        }
        harness.host.world.pass_ms(RESTART_MS / 2);
        assert_eq!(current(&harness), [""; 0]);
        harness.host.world.pass_ms(RESTART_MS);
        assert_eq!(current(&harness), ["framework-disconnected /shop/framework:dask in shop"]);
    }

    #[test]
    fn a_lasting_refusal_of_a_drain_is_a_problem_of_the_framework() {
        let mut harness = Harness::new(&[]);
        let framework = subscribe(&mut harness, "shop", true);
        let world = &mut harness.host.world;
        let agent = world.agent("cpus:4;mem:4096");
        world.run(framework, "cpus:1;mem:64");
        world.must(DrainWithConsent(DrainAgent { agent, max_grace_ns: None, mark_gone: false }));
        let offers = world.state.inverse_offers(framework).iter().map(|it| it.id).collect();
        world.must(AnswerInverseOffers { framework, offers, accepts: false, refuse_seconds: None });
        world.pass_ms(WAIT_MS - 1);
        assert_eq!(current(&harness), [""; 0]);
        harness.host.world.pass_ms(1);
        assert_eq!(current(&harness), ["stop-blocked /shop/framework:dask in shop"]);
    }

    #[test]
    fn refused_tasks_are_failures() {
        let mut harness = Harness::new(&[]);
        let framework = subscribe(&mut harness, "shop", true);
        harness.host.world.agent("cpus:1;mem:64");
        for number in 0..FAILURES_MIN {
            assert_eq!(current(&harness), [""; 0]);
            harness.host.world.launch(framework, &format!("t{number}"), "cpus:2;mem:64");
        }
        assert_eq!(current(&harness), ["framework-failing /shop/framework:dask in shop"]);
    }

    #[test]
    fn failures_are_a_problem_until_a_task_finishes_or_they_are_old() {
        use TaskState::{Failed, Finished, Killed};
        for (ends, later_ms, expected) in [
            (&[Failed, Failed, Killed, Failed, Failed, Failed][..], 0, 1),
            (&[Failed; 5][..], FAILURE_MS, 0),
            (&[Failed, Failed, Killed, Failed, Failed][..], 0, 0),
            (&[Failed, Finished, Failed, Failed, Failed, Failed][..], 0, 0),
        ] {
            let mut harness = Harness::new(&[]);
            let framework = subscribe(&mut harness, "shop", true);
            let world = &mut harness.host.world;
            world.agent("cpus:4;mem:4096");
            for (end, number) in ends.iter().zip(1..) {
                let task = format!("t{number}");
                world.launch(framework, &task, "cpus:1;mem:64");
                world.update(framework, &task, *end, number).expect("accepted");
                world.acknowledge(framework, &task, number);
            }
            world.pass_ms(later_ms);
            assert_eq!(current(&harness).len(), expected, "{ends:?}");
        }
    }
}
