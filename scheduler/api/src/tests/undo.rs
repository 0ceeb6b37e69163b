//! The rollback of a project that was deployed without releases.

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::backups::{Backup, Command, Content, Details, Phase, Policy, Source, Storage};
use routes::types::ReleasePlan;
use scheduler_core::services;
use scheduler_core::testing::{Harness, path};
use scheduler_core::volumes::units::units;
use serde_json::{Value, json};
use statemachine::cluster::FeatureLevel;

use super::{AGENT, Client};
use crate::Api;

const ROLL_BACK: &str = "POST releases/shop/rollback";

fn service(id: &str, image: &str, mounts: &Value) -> Value {
    json!({"id": id, "template": {"network": "host", "containers": [{
        "command": {"entrypoint": ["serve"]}, "image": {"name": image, "runtime": "docker"},
        "resources": {"cpus": 1, "mem": 128}, "limits": {}, "killGracePeriod": 1, "mounts": mounts,
    }]}})
}

/// Deploys a database, and a server in this version. Version 3 adds a worker.
fn up(client: &mut Client, version: u32) {
    let volume = json!({"group": "/shop", "name": "data", "size": 10, "exclusive": true});
    let mut services = vec![
        service("/shop/db", "db", &json!([{"path": "/data", "source": {"group": volume}}])),
        service("/shop/web", &format!("web:{version}"), &json!([])),
    ];
    services.extend((version == 3).then(|| service("/shop/worker", "worker", &json!([]))));
    client.apply("PUT groups/shop?origin=compose", json!({"services": services}));
    client.harness.run(20, |_| ());
}

pub(super) fn commit(client: &mut Client, command: Command) {
    client.harness.request(&services::Command::Platform(command.into())).expect("accepted");
}

pub(super) fn back_up(client: &mut Client, snapshot: &str) {
    let all = units(client.harness.state(), client.harness.cluster());
    let backup = Backup {
        at: client.harness.host.world.now,
        snapshot: snapshot.into(),
        bytes: 1,
        content: Content::Volumes(all[0].protected(all[0].agent().expect("an agent"))),
        details: Details::default(),
    };
    commit(client, Command::RecordBackup { backup: Arc::new(backup) });
    client.harness.run(2, |_| ());
}

pub(super) fn with_backups() -> Client {
    let mut client = Client::new(Api::Workloads);
    let policy = Policy {
        repository: "/r".into(),
        secrets: Sealed { key: 1, bytes: "sealed".into() },
        interval_ms: 60_000,
        retention_ms: 86_400_000,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    };
    commit(&mut client, Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false });
    client
}

/// Returns a project in version 3, with a backup of the data of each version.
fn shop() -> Client {
    let mut client = with_backups();
    for version in 1..=3 {
        up(&mut client, version);
        back_up(&mut client, &format!("data-{version}"));
    }
    client
}

/// Rolls back with data, under a new leader in each phase of the restore. Returns the backup that it has used.
fn roll_back_with_data(client: &mut Client, fails: bool) -> String {
    client.apply(ROLL_BACK, json!({"withData": true}));
    let mut used = String::new();
    loop {
        client.harness.run(20, |_| ());
        let active = client.harness.state().platform.backups.active().next();
        let Some((number, transfer)) = active else { return used };
        let is_extracting = matches!(transfer.phase, Phase::Copying(_));
        assert!(is_extracting || serving(client) == [0; 3], "a service runs during the restore");
        let Source::Backup { snapshot, .. } = &transfer.source else { panic!("not a restore") };
        used = snapshot.to_string();
        let phase = match &transfer.phase {
            Phase::Stopping(_) if fails => Phase::Failed("the disk is full".into()),
            Phase::Copying(agent) => Phase::Stopping(*agent),
            Phase::Stopping(agent) => Phase::Installing(*agent),
            Phase::Installing(agent) => Phase::Done(*agent),
            other => panic!("an unexpected phase: {other:?}"),
        };
        client.harness.restart_scheduler();
        commit(client, Command::AdvanceTransfer { number, phase });
    }
}

fn serving(client: &Client) -> [usize; 3] {
    ["shop/db", "shop/web", "shop/worker"].map(|id| client.harness.serving(id))
}

fn image(client: &mut Client) -> Value {
    client.get("services/shop/web")["template"]["containers"][0]["image"]["name"].take()
}

#[test]
fn each_rollback_undoes_one_deployment() {
    let mut client = shop();
    let (_, plan) = client.send(&format!("{ROLL_BACK}?dryRun=true"), json!({}));
    assert_eq!(serde_json::from_value::<ReleasePlan>(plan).expect("a plan").restores, None);
    for expected in ["web:2", "web:1"] {
        assert!(client.apply(ROLL_BACK, json!({}))["deploymentId"].is_string());
        client.harness.run(20, |_| ());
        assert_eq!((image(&mut client), serving(&client)), (json!(expected), [1, 1, 0]));
    }
    assert_eq!(client.send(ROLL_BACK, json!({})).0, 409);
}

#[test]
fn the_plan_of_a_rollback_with_data_names_the_volume() {
    let (_, plan) = shop().send(&format!("{ROLL_BACK}?dryRun=true"), json!({"withData": true}));
    let effects = serde_json::from_value::<ReleasePlan>(plan).expect("a plan").plan.effects;
    let expected = [
        "all services of /shop go offline while its volumes are restored",
        "volume /shop/data is replaced by its earlier data from ",
        "service /shop/worker stops and is removed",
    ];
    assert_eq!(effects.len(), expected.len(), "{effects:?}");
    for (effect, text) in effects.iter().zip(expected) {
        assert!(effect.disruptive && effect.text.starts_with(text), "{effect:?}");
    }
}

#[test]
fn each_rollback_with_data_restores_the_backup_from_before_its_deployment() {
    let mut client = shop();
    for version in [2, 1] {
        assert_eq!(roll_back_with_data(&mut client, false), format!("data-{version}"));
        assert_eq!(image(&mut client), format!("web:{version}"));
        assert_eq!(serving(&client), [1, 1, 0]);
    }
    assert!(client.harness.state().service(&path("shop/worker")).is_none());
    let latest = client.get("releases/shop")["releases"][0].take();
    assert_eq!(
        [&latest["state"], &latest["withData"], &latest["restores"]],
        [&json!("succeeded"), &json!(true), &Value::Null]
    );
}

#[test]
fn a_repeated_rollback_with_data_goes_no_further_back() {
    let mut client = shop();
    for _ in 0..2 {
        assert_eq!(roll_back_with_data(&mut client, true), "data-2");
        assert_eq!((client.send(ROLL_BACK, json!({})).0, serving(&client)), (409, [0; 3]));
    }
    assert_eq!(roll_back_with_data(&mut client, false), "data-2");
    assert_eq!((image(&mut client), serving(&client)), (json!("web:2"), [1, 1, 0]));
}

#[test]
fn a_rollback_with_data_waits_until_no_master_of_the_previous_release_remains() {
    let harness = Harness::at_level(FeatureLevel::MINIMUM, &[AGENT; 2]);
    let mut client = Client { harness, ..Client::new(Api::Workloads) };
    (1..=2).for_each(|version| up(&mut client, version));
    let (status, body) = client.send(ROLL_BACK, json!({"withData": true}));
    assert!(status == 409 && body.to_string().contains("requires feature level 8"), "{body}");
    client.apply(ROLL_BACK, json!({}));
}

#[test]
fn a_rollback_with_data_needs_a_backup_from_the_hour_before() {
    let mut client = shop();
    client.harness.pass_ms(3_600_000);
    up(&mut client, 4);
    let tasks = client.task_ids();
    let (status, body) = client.send(ROLL_BACK, json!({"withData": true}));
    assert!(status == 409 && body.to_string().contains("no backup from the hour"), "{body}");
    client.harness.run(8, |_| ());
    assert_eq!(client.task_ids(), tasks);
}
