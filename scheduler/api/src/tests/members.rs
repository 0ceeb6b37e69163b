//! The Compose files of members: what is refused, what is granted, and what a deleted project leaves.

use compose::{Project, Target, Workload};
use platform_state::network;
use protocol::access::Rights;
use routes::types::PROBLEM_JSON;
use scheduler_admission::json::Fields;
use scheduler_core::model::Spec;
use scheduler_core::services::Command;
use scheduler_core::testing::path;
use serde_json::{Value, json};
use statemachine::TaskState;

use super::namespaces::{member, shop};
use super::{Client, error_paths};
use crate::Api;

const UP: &str = "PUT groups/shop/site?origin=compose&force=true";

fn client() -> Client {
    let mut client = shop();
    let enable = network::Command::Configure { settings: network::Settings::default() };
    client.harness.request(&Command::Platform(enable.into())).expect("accepted");
    client
}

fn translate(file: &str) -> (Vec<Workload>, Value) {
    let target = Target { namespace: Some("shop".into()), ..Target::default() };
    let workloads = Project::from_text(file, Some("site".into()), "")
        .expect(file)
        .translate(&target)
        .expect(file)
        .workloads;
    let body = json!({"services": workloads.iter().map(|workload| json!(workload.definition)).collect::<Value>()});
    (workloads, body)
}

fn web(keys: &str) -> Value {
    translate(&format!(
        "services: {{web: {{image: a, {keys}}}}}\nnetworks: {{back: }}\nvolumes: {{data: }}"
    ))
    .1
}

fn spec(client: &Client) -> &Spec {
    &client.harness.state().services[&path("shop/site/web")].current.spec
}

fn as_administrator(client: &mut Client, line: &str, body: Value) -> u16 {
    let own = std::mem::replace(&mut client.permissions, Rights::ALL);
    let (status, _) = client.send(line, body);
    client.harness.run(8, |_| ());
    client.permissions = own;
    status
}

#[test]
fn commands_after_a_failed_update_keep_the_version_that_serves() {
    let control = |action: &str| {
        ("POST groups/shop/site/control?force=true", json!({"services": ["web"], "action": action}))
    };
    let scale = |count: u32| ("POST services/shop/site/web/scale", json!({"instances": count}));
    for commands in [
        vec![control("stop"), control("start")],
        vec![control("restart")],
        vec![("POST services/shop/site/web/restart", Value::Null)],
        vec![scale(0), scale(1)],
    ] {
        let mut client = shop();
        client.harness.join_network();
        client.apply(UP, web("command: good, healthcheck: {disable: true}"));
        client.harness.run(20, |_| ());
        assert_eq!(client.harness.serving("shop/site/web"), 1);
        let good = spec(&client).fingerprint;
        client.send(UP, web("command: bad, healthcheck: {disable: true}"));
        client.harness.run(2, |_| ());
        let instances = client.harness.instances("shop/site/web");
        let new = instances.iter().max_by_key(|instance| instance.version).expect("an instance");
        client.harness.report(&new.tasks[0].id, TaskState::Failed, None);
        client.harness.run(20, |_| ());
        assert_eq!(client.get("services/shop/site/web")["state"], "failed");
        for (line, body) in commands.clone() {
            client.apply(line, body);
            client.harness.run(20, |_| ());
        }
        let outcome = (spec(&client).fingerprint, client.harness.serving("shop/site/web"));
        assert_eq!(outcome, (good, 1), "{commands:?}");
    }
}

#[test]
fn a_viewer_reads_no_free_text_of_a_compose_file() {
    let keys = "environment: {KEY: TEXT}, command: [a, TEXT], entrypoint: [TEXT, TEXT], labels: {a: TEXT}, annotations: {a: TEXT}";
    let checks = "healthcheck: {test: a TEXT}, post_start: [{command: a TEXT, environment: {A: TEXT}}], pre_stop: [{command: a TEXT}]";
    let mut client = client();
    for text in ["hunter1", "hunter2"] {
        client.apply(UP, web(&format!("{keys}, {checks}").replace("TEXT", text)));
    }
    let job =
        web(&format!("{keys}, x-mesolith: {{schedule: '0 3 * * *'}}").replace("TEXT", "hunter3"));
    client.apply("PUT jobs?origin=compose", json!({"jobs": job["services"]}));
    client.apply("POST jobs/shop.site.web/start", json!({}));
    let first = client.get("services/shop/site/web")["versions"][1]["version"].text().to_owned();
    for (api, paths) in [
        (Api::Workloads, "services/shop/site/web jobs/shop.site.web runs/shop.site.web/1".into()),
        (
            Api::Marathon,
            format!("apps apps/shop/site/web apps/shop/site/web/versions/{first} groups/shop"),
        ),
        (Api::Chronos, "jobs jobs/search job/shop.site.web".into()),
    ] {
        for (path, operates) in paths.split(' ').flat_map(|path| [(path, true), (path, false)]) {
            (client.api, client.permissions) = (api, member("ann", "shop", operates));
            let shown = client.get(path).to_string();
            assert_eq!(
                (shown.contains("KEY"), shown.contains("hunter")),
                (true, operates),
                "{path}: {shown}"
            );
        }
    }
    client.api = Api::Marathon;
    assert_eq!(client.get("apps?label=a==hunter2")["apps"], json!([]));
    client.api = Api::Workloads;
    let change = json!({"path": "environment.KEY", "from": "***", "to": "***"});
    assert!(
        client.get("services/shop/site/web")["versions"][0]["changes"].items().contains(&change)
    );
}

#[test]
fn every_refused_line_is_listed_at_once() {
    // Each key has a harmless value, and one that needs a privilege.
    let keys = [
        ("ports:\n      - 90N0:1\n      - ", "80N0:80", "2N:25"),
        (
            "volumes:\n      - /dev/urandom:/z\n      - ",
            "/etc/localtime:/etc/localtime",
            "/etc/shadow:/etc/localtime:ro",
        ),
        ("ulimits:\n      memlock: -1\n      ", "as: 9", "rtprio: 9"),
        ("security_opt:\n      - ", "label=disable", "seccomp=unconfined"),
        ("privileged: ", "false", "true"),
        ("x-mesolith:\n      priority: ", "-1", "1"),
    ];
    let mut client = client();
    for subset in 0..1_u32 << keys.len() {
        let (mut file, mut expected) = ("services:\n".to_owned(), Vec::new());
        for (number, chosen) in [("1", subset), ("2", subset * 37)] {
            file += &"  sN:\n    image: a\n".replace('N', number);
            for (bit, (key, harmless, privileged)) in (0..).zip(keys) {
                let is_refused = chosen & (1 << bit) != 0;
                file += &format!("    {key}{}\n", if is_refused { privileged } else { harmless })
                    .replace('N', number);
                expected.extend(is_refused.then(|| file.lines().count()));
            }
        }
        let (workloads, body) = translate(&file);
        let (status, response) = client.send(&format!("{UP}&dryRun=true"), body);
        let line = |field: &str| {
            let (index, field) = field.strip_prefix("/services(")?.split_once(")/")?;
            workloads[index.parse::<usize>().ok()?]
                .report(field, "")
                .to_string()
                .split(':')
                .nth(1)?
                .parse()
                .ok()
        };
        let mut lines: Vec<usize> =
            error_paths(&response).into_iter().map(|field| line(field).expect(field)).collect();
        lines.sort_unstable();
        assert_eq!(
            (status, lines),
            (if subset == 0 { 200 } else { 403 }, expected),
            "{file}{response}"
        );
        assert!(
            response["details"]
                .items()
                .iter()
                .all(|detail| detail["errors"][0].text().contains("; ")),
            "{response}"
        );
    }
}

#[test]
fn a_member_gets_public_files_read_only_and_bounded_locked_memory() {
    for (limit, expected) in [("", "memlock=67108864:67108864"), ("mem_limit: 1g", "memlock=-1:-1")]
    {
        let (mut client, file) = (
            client(),
            web(&format!("volumes: ['/etc/localtime:/a'], ulimits: {{memlock: -1}}, {limit}")),
        );
        client.apply(UP, file.clone());
        let deployed = spec(&client).clone();
        assert!(deployed.is_confined && deployed.template.containers[0].mounts[0].read_only);
        assert!(json!(*deployed.template).to_string().contains(expected));
        assert_eq!(as_administrator(&mut client, UP, file), 200);
        assert_eq!(*spec(&client), deployed);
    }
    for source in [
        "/etc",
        "/etc/localtime/../shadow",
        "/usr/share/zoneinfo/../../../etc",
        "/usr/share/zoneinfo2",
        "/dev/mem",
    ] {
        let mut body = web("volumes: ['/etc/localtime:/a:ro']");
        body["services"][0]["template"]["containers"][0]["mounts"][0]["source"]["host"] =
            source.into();
        assert!(
            client().send(UP, body).1.to_string().contains("it mounts a path of the host"),
            "{source}"
        );
    }
}

#[test]
fn a_port_needs_a_grant_for_as_long_as_it_is_published() {
    let (mut client, ports, mail) =
        (client(), || json!({"ports": [25]}), || web("ports: ['25:25']"));
    assert_eq!(client.send("POST namespaces/shop/grant-ports", ports()).0, 403);
    assert_eq!(client.send("POST namespaces/shop/open", Value::Null).0, 403);
    assert_eq!(as_administrator(&mut client, "POST namespaces/blog/grant-ports", ports()), 204);
    assert!(client.send(UP, mail()).1["message"].text().contains("namespace grant-port shop 25"));
    assert_eq!(as_administrator(&mut client, "POST namespaces/shop/grant-ports", ports()), 204);
    client.apply(UP, mail());
    assert!(spec(&client).is_confined && client.get("namespaces/shop")["ports"] == json!([25]));
    assert_eq!(as_administrator(&mut client, "POST namespaces/shop/revoke-ports", ports()), 409);
    client.apply(UP, web("user: other"));
    client.harness.run(30, |_| ());
    assert_eq!(as_administrator(&mut client, "POST namespaces/shop/revoke-ports", ports()), 204);
    assert_eq!(client.send("POST groups/shop/site/rollback", Value::Null).0, 403);
}

#[test]
fn a_definition_that_has_become_harmless_does_not_restart() {
    let (mut client, mail) = (client(), || web("ports: ['25:25']"));
    client.permissions = Rights::ALL;
    client.apply(UP, mail());
    let before = spec(&client).clone();
    client.apply("POST namespaces/shop/grant-ports", json!({"ports": [25]}));
    client.apply(UP, mail());
    assert_eq!(*spec(&client), before);
}

#[test]
fn a_volume_keeps_its_kind_without_a_definition() {
    let mut client = client();
    // No agent of these tests has joined the cluster network.
    client.apply(UP, web("network_mode: none, volumes: ['data:/a']"));
    client.apply(UP, json!({"services": [], "remove": ["/shop/site/web"]}));
    assert_eq!(client.get("volumes")["volumes"][0]["kind"], "named");
}

#[test]
fn a_request_without_user_agent_gets_the_same_response_as_any_other() {
    let mut client = client();
    let home = json!({"paths": ["/srv"], "hosts": ["a"]});
    client.apply("POST projects/shop/site", json!({"homes": {"db": home}}));
    client.apply(UP, web("networks: [back], volumes: ['data:/a']"));
    let responses = |client: &mut Client| {
        ["GET services/shop/site/web", "GET jobs", "GET jobs/shop.site.host_paths.db"]
            .map(|line| client.send(line, Value::Null))
    };
    let content_type = ("content-type", "application/json".to_owned());
    client.headers = vec![content_type.clone(), ("user-agent", "curl/8.5".into())];
    let expected = responses(&mut client);
    assert_eq!(expected[0].1["template"]["network"]["cluster"]["private"], true);
    assert_eq!((&expected[1].1["jobs"], expected[2].0), (&json!([]), 404));

    client.headers = vec![content_type];
    assert_eq!(responses(&mut client), expected);
    client.headers.push(("accept", PROBLEM_JSON.into()));
    assert_eq!(responses(&mut client), expected);
}

#[test]
fn a_deleted_project_leaves_only_its_deployments() {
    let mut client = client();
    client.apply("POST projects/shop/site", json!({"isolated": true}));
    client.apply(UP, web("x-mesolith: {ingress: {host: site.test, port: 80}, withdrawal: 0s}"));
    assert_eq!(client.send("DELETE projects/shop/site", Value::Null).0, 409);
    client.apply(UP, json!({"services": [], "remove": ["/shop/site/web"]}));
    client.harness.run(30, |_| ());
    let operator = std::mem::replace(&mut client.permissions, member("bob", "blog", true));
    assert_eq!(client.send("DELETE projects/shop/site", Value::Null).0, 403);
    client.permissions = operator;
    client.apply("DELETE projects/shop/site", Value::Null);
    let mut state = client.harness.state().clone();
    state.finished.clear();
    assert!(!format!("{state:?}").contains("site"), "{state:?}");
}
