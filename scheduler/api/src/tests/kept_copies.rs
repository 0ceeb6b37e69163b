//! The copies that agents keep of destroyed volumes, and their return.

use platform_state::backups::{Phase, Source};
use scheduler_core::Host;
use scheduler_core::volumes::kept::{Cause, Kept, plan_reinstatement};
use scheduler_core::volumes::list;
use scheduler_core::volumes::units::units;
use serde_json::{Value, json};
use task_launch::CAPABILITY;
use task_preparation::SETS_OWNERS;

use super::restrictions::client;
use super::{Client, request};
use crate::{Call, Request};

const REMOVE: &str = "POST removals/shop";

fn up(client: &mut Client) {
    let mount = |name| {
        let volume = json!({"group": "/shop", "name": name, "size": 10});
        json!({"path": format!("/{name}"), "source": {"group": volume}})
    };
    let container = json!({
        "image": {"name": "db", "runtime": "docker"}, "resources": {"cpus": 0.1, "mem": 32},
        "mounts": [mount("data"), mount("log")],
    });
    let db =
        json!({"id": "db", "template": {"network": {"cluster": {}}, "containers": [container]}});
    client.apply("PUT releases/shop", json!({"services": [db]}));
    client.harness.run(20, |_| ());
}

/// Returns a cluster whose project was removed with its volumes, and the copies as their agent reports them.
fn destroyed() -> (Client, Vec<Kept>) {
    let mut client = client(&[&[CAPABILITY, SETS_OWNERS], &[CAPABILITY, SETS_OWNERS]]);
    client.harness.join_network();
    up(&mut client);
    let (state, view) = (client.harness.state(), client.harness.host.view());
    let copies: Vec<Kept> = list(state, view.cluster)
        .into_iter()
        .map(|volume| {
            let id = volume.persistence_id.expect("it exists");
            Kept {
                agent: volume.agent,
                id: task_preparation::kept::copy_id(&id).into(),
                volume: id,
                role: Some(volume.role.to_string().into()),
                arrival: None,
                is_intact: true,
                cause: Cause::Destruction,
                at: view.now,
            }
        })
        .collect();
    let plan =
        client.apply(&format!("{REMOVE}?dryRun=true"), json!({"volumes": "own"})).to_string();
    client.apply(REMOVE, json!({"volumes": "own"}));
    client.harness.run(10, |_| ());
    let done = client.get("operations/1")["done"].to_string();
    assert_eq!(copies.len(), 2);
    assert!(
        copies.iter().all(|it| plan.contains(&it.id[..8]) && done.contains(&it.id[..8])),
        "{plan} {done}"
    );
    (client, copies)
}

#[test]
fn a_destroyed_volume_leaves_a_named_copy_that_replaces_its_successor() {
    let (mut client, copies) = destroyed();
    let plan = |client: &Client, copies: &[Kept]| {
        let (state, view) = (client.harness.state(), client.harness.host.view());
        plan_reinstatement(
            state,
            view,
            &units(state, view.cluster),
            &copies.iter().collect::<Vec<_>>(),
        )
    };
    assert_eq!(
        copies[0].describe(client.harness.state(), &[]),
        ("/shop".into(), "/shop/data".into())
    );
    assert!(plan(&client, &copies).expect_err("no volume").contains("deploy its service again"));
    up(&mut client);
    let transfers = plan(&client, &copies).expect("a plan");
    let pairs: Vec<_> =
        transfers[0].volumes.iter().map(|(it, id)| (it.describe(), id.clone())).collect();
    assert_eq!(
        pairs,
        [("/shop/data".into(), copies[0].id.clone()), ("/shop/log".into(), copies[1].id.clone())]
    );
    for (changed, cause) in [
        (Kept { cause: Cause::Overwrite("a".into()), ..copies[0].clone() }, "has only a of"),
        (Kept { role: Some("other".into()), ..copies[0].clone() }, "was destroyed"),
    ] {
        assert!(plan(&client, &[changed]).expect_err(cause).contains(cause));
    }
}

#[test]
fn a_projects_copy_starts_on_kept_copies_on_their_host() {
    let (mut client, mut copies) = destroyed();
    up(&mut client);
    let mut agents = client.harness.host.view().cluster.agents.keys().copied().collect::<Vec<_>>();
    let current = list(client.harness.state(), client.harness.host.view().cluster)[0].agent;
    agents.retain(|agent| *agent != current);
    for copy in &mut copies {
        copy.agent = agents[0];
    }
    let tasks = client.task_ids();
    let prepare = |client: &Client, kept_copies: Vec<Kept>| {
        let body = json!({"into": "trial", "snapshot": &copies[0].id[..8]}).to_string();
        let request = Request { kept_copies, ..request("POST copies/shop") };
        let call = Call { api: client.api, request, body: body.as_bytes(), key: None };
        crate::prepare(client.context(), call, &client.ports)
    };
    let foreign =
        Kept { volume: copies[0].volume.replace("shop", "blog").into(), ..copies[0].clone() };
    assert_eq!(prepare(&client, vec![foreign]).err().map(|it| it.status), Some(404));
    let prepared = prepare(&client, copies.clone()).expect("valid");
    assert_eq!(client.decide(*prepared).map(|it| it.status), Some(200));
    client.harness.run(20, |_| ());
    let active: Vec<_> = client.harness.state().platform.backups.active().map(|it| it.1).collect();
    assert_eq!(
        active.len(),
        2,
        "{}",
        client.get("operations/2").get("cause").unwrap_or(&Value::Null)
    );
    for (transfer, copy) in active.into_iter().zip(&copies) {
        let (volume, id) = &transfer.volumes[0];
        assert_eq!(
            (&*volume.owner, id, &transfer.phase),
            ("/trial", &copy.id, &Phase::Copying(agents[0]))
        );
        assert!(matches!(transfer.source, Source::Kept { .. }));
    }
    assert!(tasks.iter().all(|task| client.task_ids().contains(task)));
}
