
#[test]
fn only_destroy_removes_a_volume() {
    let text = br#"{"name":"disk","type":"SCALAR","reservations":[{"role":"r"}],"disk":{"persistence":{"id":"v"}}}"#;
    let volume = protocol::json::from_slice::<v1::Resource>(text).expect("a volume");
    let destroy = |index| vec![agents::DestroyedVolume { role: "r".into(), id: "v".into(), index }];
    let mut world = World::new();
    for (index, total, destroyed, generation) in [
        (5, vec![volume.clone()], vec![], Some(5)),
        (6, vec![], vec![], Some(5)),
        (7, vec![], destroy(2), Some(5)),
        (8, vec![volume], vec![], Some(5)),
        (9, vec![], destroy(9), None),
    ] {
        world.say(to_agent::Message::Resources(agents::Resources { index, total, destroyed }));
        assert_eq!(world.state.renewed.first().map(|(_, since)| *since), generation, "{index}");
    }
}
