//! Two projects whose directories have the same name stay apart.

use scheduler_admission::json::Fields;
use scheduler_core::testing::Harness;
use serde_json::{Value, json};
use statemachine::cluster::FeatureLevel;

use super::plans::release;
use super::{AGENT, Client};
use crate::Api;

fn from(parent: &str, named: bool) -> String {
    format!(
        "checkout={}",
        json!({"identity": {"directories": [format!("{parent}/deploy")]}, "named": named})
    )
}

fn up(client: &mut Client, checkout: &str, body: Value) -> (u16, Value) {
    let response = client.send(&format!("PUT releases/deploy?force=true&{checkout}"), body);
    client.harness.run(20, |_| ());
    response
}

fn may_change(client: &mut Client, checkout: &str) -> bool {
    client.send(&format!("GET projects/deploy?{checkout}"), Value::Null).0 == 200
}

#[test]
fn another_checkout_is_rejected_until_it_names_the_project() {
    let (mut client, shop, blog) =
        (Client::new(Api::Workloads), from("shop", false), from("blog", false));
    assert_eq!(up(&mut client, "", release(1)).0, 200);
    assert!(may_change(&mut client, &blog), "no checkout is on record");
    assert_eq!(up(&mut client, &shop, release(1)).1["isNew"], false);

    let before = client.harness.state().clone();
    let (status, error) = client.send(&format!("PUT releases/deploy?{blog}"), release(2));
    assert!(
        status == 409 && error["message"].text().contains("deployed from shop/deploy"),
        "{error}"
    );
    assert!(*client.harness.state() == before && !may_change(&mut client, &blog));

    assert_eq!(up(&mut client, &from("blog", true), release(2)).0, 200);
    assert!(may_change(&mut client, &blog) && may_change(&mut client, &shop));
}

#[test]
fn a_retained_volume_keeps_the_name_and_an_empty_project_frees_it() {
    for has_volume in [true, false] {
        let (mut client, mut body) = (Client::new(Api::Workloads), release(1));
        if has_volume {
            let volume = json!({"group": "/deploy", "name": "data", "size": 10});
            body["services"][0]["template"]["containers"][0]["mounts"] =
                json!([{"path": "/data", "source": {"group": volume}}]);
        }
        assert_eq!(up(&mut client, &from("shop", false), body).0, 200);
        client.apply("DELETE services/deploy/web", Value::Null);
        assert_eq!(
            up(&mut client, &from("blog", false), release(2)).0,
            if has_volume { 409 } else { 200 }
        );
        assert_eq!(may_change(&mut client, &from("shop", false)), has_volume);
    }
}

#[test]
fn of_two_first_releases_at_once_only_one_is_accepted() {
    let mut client = Client::new(Api::Workloads);
    let [first, second] = ["shop", "blog"].map(|name| {
        let mut body = release(1);
        body["services"][0]["id"] = name.into();
        client
            .prepare(&format!("PUT releases/deploy?{}", from(name, false)), &body)
            .expect("admitted")
    });
    assert_eq!([first, second].map(|it| client.decide(*it).expect("current").status), [200, 409]);
}

#[test]
fn no_checkout_is_recorded_during_an_upgrade() {
    let harness = Harness::at_level(FeatureLevel::MINIMUM, &[AGENT]);
    let mut client = Client { harness, ..Client::new(Api::Workloads) };
    assert_eq!(up(&mut client, &from("shop", false), release(1)).0, 200);
    assert!(client.harness.state().platform.projects.projects.is_empty());
}

#[test]
fn a_removal_and_a_rollback_check_their_own_checkout() {
    let (mut client, shop) = (Client::new(Api::Workloads), from("shop", false));
    for version in [1, 2] {
        assert_eq!(up(&mut client, &shop, release(version)).0, 200);
    }
    for line in ["POST releases/deploy/rollback", "POST removals/deploy"] {
        let before = client.harness.state().clone();
        let (status, error) = client.send(&format!("{line}?{}", from("blog", false)), json!({}));
        assert!(status == 409 && *client.harness.state() == before, "{error}");
        assert_eq!(client.send(&format!("{line}?{shop}"), json!({})).0, 200);
    }
}
