//! The words in which plans describe the changes of a Compose file.

use compose::{Project, Target};
use platform_state::network;
use scheduler::compare::Definition;
use scheduler_admission::json::Fields;
use scheduler_core::services::Command;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use crate::Api;

fn translate(keys: &str) -> Value {
    let file = format!(
        "services: {{db: {{image: a}}, web: {{image: a, {keys}}}}}\nvolumes: {{data: {{}}}}"
    );
    let project = Project::from_text(&file, Some("shop".into()), "").expect("valid");
    let workloads = project.translate(&Target::default()).expect("supported").workloads;
    json!({"services": workloads.iter().map(|workload| json!(workload.definition)).collect::<Value>()})
}

fn deployed(keys: &str) -> Client {
    let mut client = Client::new(Api::Workloads);
    let enable = network::Command::Configure { settings: network::Settings::default() };
    client.harness.request(&Command::Platform(enable.into())).expect("accepted");
    client.apply("PUT services?origin=compose", translate(keys));
    client
}

fn plan(client: &mut Client, body: Value) -> Vec<String> {
    let plan = client.apply("PUT services?dryRun=true&force=true", body);
    let changes = plan["services"].items().iter().flat_map(|service| service["changes"].items());
    changes
        .map(|change| format!("{}: {} -> {}", change["path"].text(), change["from"], change["to"]))
        .collect()
}

#[test]
fn a_plan_names_the_keys_of_the_file() {
    #[rustfmt::skip]
    let cases: &[(&str, &str, &[&str])] = &[
        ("user: '1000'", "user: '1001'", &[r#"user: "1000" -> "1001""#]),
        ("user: app", "user: app, cap_add: [CHOWN, KILL]", &[r#"cap_add: null -> ["CHOWN","KILL"]"#]),
        ("", "environment: {A: b}", &[r#"environment.A: null -> "b""#]),
        ("", "mem_limit: 1g", &[r#"deploy.resources.limits.memory: null -> "1024M""#]),
        ("ports: ['81:80']", "ports: ['127.0.0.1:81:80/udp']", &[r#"ports[0]: "81:80" -> "127.0.0.1:81:80/udp""#]),
        ("volumes: ['data:/a:ro']", "volumes: ['data:/b:ro']", &[r#"volumes[0]: "data:/a:ro size=128" -> "data:/b:ro size=128""#]),
        ("", "healthcheck: {disable: true}", &["healthcheck.disable: null -> true"]),
        ("restart: always", "restart: always, healthcheck: {test: [CMD, ready, -q], interval: 7s, retries: 5}", &[
            r#"healthcheck.interval: null -> "7s""#,
            "healthcheck.retries: null -> 5",
            r#"healthcheck.test: null -> ["CMD","ready","-q"]"#,
        ]),
    ];
    for (before, after, expected) in cases {
        assert_eq!(plan(&mut deployed(before), translate(after)), *expected);
    }
}

#[test]
fn each_key_appears_under_its_own_name() {
    let keys = "cap_drop: [ALL]; command: [a]; cpu_shares: 512; cpuset: '0'; depends_on: [db]; devices: [/dev/fuse]; \
                dns: 192.0.2.1; dns_opt: [rotate]; dns_search: a.test; domainname: a.test; entrypoint: a; \
                extra_hosts: ['a=192.0.2.1']; group_add: [a]; init: true; labels: {a: b}; mem_swappiness: 1; \
                logging: {driver: local, options: {max-size: 1m}}; memswap_limit: -1; pids_limit: 9; privileged: true; \
                pull_policy: always; read_only: true; restart: always; shm_size: 1m; stdin_open: true; tmpfs: /a; tty: true; \
                stop_grace_period: 1m; stop_signal: SIGINT; sysctls: {net.core.somaxconn: 9}; ulimits: {nofile: 99}; \
                working_dir: /a; x-mesolith: {priority: 1, canaries: 1, deadline: 1m, constraints: 'hostname:UNIQUE'}; \
                deploy: {replicas: 3, update_config: {order: stop-first, monitor: 5s}, rollback_config: {parallelism: 2}}";
    let mut client = deployed("");
    for entry in keys.split("; ") {
        let (key, _) = entry.split_once(':').expect("a key");
        let lines = plan(&mut client, translate(entry));
        let is_own = |line: &String| line.split([':', '.']).next() == Some(key);
        assert!(!lines.is_empty() && lines.iter().all(is_own), "{entry}: {lines:?}");
    }
}

#[test]
fn a_field_that_compose_lacks_keeps_its_name() {
    let mut body = translate("user: app");
    body["services"][1]["template"]["containers"][0]["resources"]["disk"] = 5.into();
    assert_eq!(
        plan(&mut deployed(""), body),
        ["resources.disk: null -> 5.0", r#"user: null -> "app""#]
    );
}

#[test]
fn the_whole_definition_has_no_invented_check() {
    let client = deployed("user: app");
    let service = &client.harness.state().services[&path("shop/web")];
    let document =
        Definition::Service(&service.id, &service.current.spec, service.current.scale).document();
    assert_eq!((document["image"].text(), document["user"].text()), ("a", "app"));
    assert!(!document.to_string().to_lowercase().contains("healthcheck"), "{document}");
}
