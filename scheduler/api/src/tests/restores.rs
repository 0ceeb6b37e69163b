//! Restores and copies, which the leader carries out without their client.

use platform_state::backups::{Command, Phase};
use scheduler_core::model::operations::{Restore, RestoreStage, Submission, Verdict, Work};
use scheduler_core::services;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use super::removals::verdict;
use super::undo::{back_up, commit, with_backups};

const COPY: &str = "POST copies/shop";

/// Returns a database with a backup.
fn shop(network: &Value) -> Client {
    let mut client = with_backups();
    client.harness.join_network();
    let volume = json!({"group": "/shop", "name": "data", "size": 10, "exclusive": true});
    let container = json!({
        "image": {"name": "db", "runtime": "docker"}, "resources": {"cpus": 0.1, "mem": 32},
        "mounts": [{"path": "/data", "source": {"group": volume}}],
    });
    let db = json!({"id": "db", "template": {"network": network, "containers": [container]}});
    client.apply("PUT releases/shop", json!({"services": [db]}));
    client.harness.run(20, |_| ());
    back_up(&mut client, "data");
    client
}

/// Takes the only transfer to its end under a new leader in each phase, and checks that a service is down meanwhile.
fn transfer(client: &mut Client, service: &str, fails: bool) {
    let active = |client: &Client| {
        let mut all = client.harness.state().platform.backups.active();
        all.next().map(|(number, transfer)| (number, transfer.phase.clone()))
    };
    assert!(active(client).is_some(), "{:?}", verdict(client));
    while let Some((number, phase)) = active(client) {
        assert!(!phase.is_holding() || client.harness.serving(service) == 0);
        let phase = match phase {
            _ if fails => Phase::Failed("the disk is full".into()),
            Phase::Copying(agent) => Phase::Stopping(agent),
            Phase::Stopping(agent) => Phase::Installing(agent),
            Phase::Installing(agent) => Phase::Done(agent),
            other => panic!("an unexpected phase: {other:?}"),
        };
        client.harness.restart_scheduler();
        commit(client, Command::AdvanceTransfer { number, phase });
        client.harness.run(20, |_| ());
    }
}

fn restore(client: &mut Client) {
    let selection = backup::api::Selection::default();
    let (transfers, _) =
        crate::restores::plan(client.context(), "/shop", &selection).expect("a plan");
    let stage = RestoreStage::Planned(transfers);
    let work = Work::Restore(Restore { path: Some(path("shop")), skipped: Vec::new(), stage });
    let command = services::Command::StartOperation(Box::new(Submission { work, digest: None }));
    client.harness.request(&command).expect("accepted");
}

#[test]
fn a_volume_that_is_being_restored_is_not_destroyed() {
    let (removal, request) = ("POST removals/shop", json!({"volumes": "own"}));
    let mut client = shop(&json!("host"));
    restore(&mut client);
    let (status, error) = client.send(removal, request.clone());
    assert!(status == 409 && error.to_string().contains("restores the volume"), "{error}");

    let mut client = shop(&json!("host"));
    assert_eq!(client.send(removal, request).0, 200);
    restore(&mut client);
    client.harness.run(10, |_| ());
    assert_eq!(client.get("operations/1")["state"], "cancelled");
}

#[test]
fn a_restore_says_what_stops_and_has_the_verdict_of_its_transfers() {
    for fails in [true, false] {
        let mut client = shop(&json!("host"));
        restore(&mut client);
        let plan = client.get("operations/1")["plan"].to_string();
        assert!(
            plan.contains("/shop/db stops") && plan.contains("/shop/data is replaced"),
            "{plan}"
        );
        transfer(&mut client, "shop/db", fails);
        let expected = if fails {
            Verdict::Failed("/shop/data: the disk is full".into())
        } else {
            Verdict::Succeeded
        };
        assert_eq!((verdict(&client), client.harness.serving("shop/db")), (Some(expected), 1));
    }
}

#[test]
fn a_copy_is_isolated_and_starts_only_on_its_data() {
    for fails in [true, false] {
        let mut client = shop(&json!({"cluster": {}}));
        let tasks = client.task_ids();
        client.apply(COPY, json!({"into": "trial"}));
        assert!(client.task_ids() == tasks && verdict(&client).is_none(), "{:?}", verdict(&client));
        assert_eq!(client.send(COPY, json!({"into": "trial"})).0, 409);
        transfer(&mut client, "trial/db", fails);
        assert_eq!(verdict(&client) == Some(Verdict::Succeeded), !fails, "{:?}", verdict(&client));
        assert_eq!(client.harness.serving("trial/db"), usize::from(!fails));
        assert!(tasks.iter().all(|task| client.task_ids().contains(task)));
        let template = client.get("services/trial/db")["template"].take();
        assert_eq!(template["network"]["cluster"]["internal"], true);
        assert_eq!(template["containers"][0]["mounts"][0]["source"]["group"]["group"], "/trial");
        assert_eq!(client.get("projects/trial")["isolated"], true);
    }
}

#[test]
fn a_refused_copy_changes_nothing() {
    for (network, request, cause) in [
        (json!("host"), json!({"into": "trial"}), "not on the cluster network"),
        (json!({"cluster": {}}), json!({"into": "shop"}), "has the original"),
        (json!({"cluster": {}}), json!({"into": "trial", "atMs": 0}), "no backup"),
    ] {
        let mut client = shop(&network);
        let before = client.harness.state().clone();
        let (status, body) = client.send(COPY, request);
        assert!(status >= 400 && body.to_string().contains(cause), "{body}");
        assert_eq!(*client.harness.state(), before);
    }
}
