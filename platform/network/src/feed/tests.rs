//! Tests that snapshots and changes reproduce the leader's table.

use super::*;

#[test]
fn changes_and_snapshots_reproduce_the_table() {
    let mut leader = View { index: 1, agent: "7".into(), ..View::default() };
    (0..300).for_each(|it| leader.table.set(&format!("a/{it}"), &it));
    let mut agent = View::default();
    agent.table.set("stale", &true);
    agent.apply(leader.change_since(None));
    assert_eq!(agent, leader);

    let sent = leader.clone();
    leader.table.set("a/5", &5);
    leader.table.set("a/6", &"six");
    leader.table.remove("a/7");
    leader.table.set("b", &());
    leader.index = 2;
    assert_eq!(leader.table.changed_since(&sent.table).collect::<Vec<_>>(), ["a/6", "a/7", "b"]);
    agent.apply(leader.change_since(Some(&sent)));
    assert_eq!(agent, leader);
    assert_eq!(agent.table.keys("a/29").count(), 11);
}
