//! Tests of name resolution.

use statemachine::agent::MarkGone;
use statemachine::framework::Teardown;

use super::*;
use crate::testing::Tape;

fn filter(field: Field, values: &[&str]) -> Filter {
    Filter::default().with(field, values.iter().map(ToString::to_string))
}

/// Records two agents on the host `node` and two frameworks named `analytics`. One of each is then pruned from the state.
fn cluster() -> Tape {
    let mut tape = Tape::new();
    let [agent, _] = [(); 2].map(|()| tape.step("RegisterAgent", |it| it.agent("cpus:1;mem:64")));
    let [framework, _] = [(); 2].map(|()| tape.named_framework("analytics", &["eng/web"]));
    tape.step("MarkAgentGone", |world| world.must(MarkGone { agent }));
    tape.step("Teardown", |world| world.must(Teardown { framework }));
    tape.world.state.gone_agents.clear();
    tape.world.state.completed_frameworks.clear();
    tape
}

#[test]
fn names_resolve_to_the_objects_of_a_state() {
    let state = cluster().world.state;
    for (field, value, expected) in [
        (Field::Agent, "NODE", "c-S1"),
        (Field::Agent, "S1", "S1"),
        (Field::Framework, "analytics", "c-0001"),
        (Field::Framework, "other", "other"),
        (Field::Role, "node", "node"),
    ] {
        assert_eq!(in_state(&state, &filter(field, &[value])), filter(field, &[expected]));
    }
}

#[test]
fn name_stands_for_every_id_in_the_history() {
    let dir = cluster().written();
    let journal = Journal::open(dir.path()).expect("a journal");
    for (field, name, ids) in [
        (Field::Agent, "node", ["c-S0", "c-S1"]),
        (Field::Framework, "analytics", ["c-0000", "c-0001"]),
    ] {
        let resolved = in_history(&journal, &filter(field, &[name])).expect("readable");
        assert_eq!((resolved.filter, resolved.unknown), (filter(field, &ids), Vec::new()));
        assert_eq!(registered_as(&journal, field, name).expect("readable").len(), 2);
    }
}

#[test]
fn each_unknown_value_is_reported_even_beside_a_known_one() {
    let dir = cluster().written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let unknown = |field, values: &[&str]| -> Vec<_> {
        let resolved = in_history(&journal, &filter(field, values)).expect("readable");
        resolved.unknown.iter().map(ToString::to_string).collect()
    };
    let expected = "unknown framework 'analytcs' in this journal; did you mean analytics?";
    assert_eq!(unknown(Field::Framework, &["0000", "analytcs"]), [expected]);
    assert_eq!(unknown(Field::Role, &["eng", "qqq"]), ["unknown role 'qqq' in this journal"]);
    assert_eq!(unknown(Field::Task, &["qqq"]), ["unknown task 'qqq' in this journal"]);
    assert_eq!(unknown(Field::Event, &["MachinesDowned"]), [""; 0]);
}
