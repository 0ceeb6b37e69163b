//! Drains of an agent with the tasks of a namespace's framework.

use statemachine::maintenance::AnswerInverseOffers;
use statemachine::{FrameworkId, TaskState};

use super::operations::{drain, plan, submit, verdict, waits_of};
use crate::model::operations::{Effect, Verdict};
use crate::operations::Wait;
use crate::testing::Harness;

fn answer(harness: &mut Harness, framework: FrameworkId, accepts: bool) {
    let offers = harness.cluster().inverse_offers(framework).iter().map(|it| it.id).collect();
    harness.call(AnswerInverseOffers { framework, offers, accepts, refuse_seconds: Some(1.0) });
}

fn texts(harness: &Harness, number: u64) -> Vec<String> {
    waits_of(harness, number).iter().map(|wait| format!("{}: {wait}", wait.code().name)).collect()
}

#[test]
fn a_drain_announces_the_framework_and_waits_for_its_consent() {
    let mut harness = Harness::new(&[]);
    let world = &mut harness.host.world;
    let agent = world.agent("cpus:4;mem:4096");
    let framework = world.tenant("shop");
    world.run(framework, "cpus:1;mem:64");
    let id = world.state.frameworks[&framework].wire_id.clone();
    let asked = Effect::FrameworkAsked { id: id.clone(), namespace: "shop".into() };
    assert!(plan(&harness, &drain(agent, false)).expect("a plan").effects.contains(&asked));

    let number = submit(&mut harness, drain(agent, false)).expect("it starts");
    let start = format!("consent: framework {id} of shop");
    assert!(texts(&harness, number)[0].starts_with(&format!("{start} has not responded")));
    answer(&mut harness, framework, false);
    harness.pass_ms(600_000);
    let [wait] = &texts(&harness, number)[..] else { panic!("one wait") };
    assert!(
        wait.starts_with(&format!("{start} refuses")) && wait.contains("task kill t"),
        "{wait}"
    );

    answer(&mut harness, framework, true);
    assert_eq!(waits_of(&harness, number), [Wait::Tasks(1)]);
    harness.host.world.update(framework, "t", TaskState::Killed, 2).expect("accepted");
    // A scheduler that has crashed acknowledges nothing.
    harness.pass_ms(2000);
    assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
}
