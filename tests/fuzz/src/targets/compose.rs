//! Compose files: YAML, interpolation, short syntaxes and translation. A NUL byte starts the `.env` file.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../../cli/client/src/verbs/definitions/file.rs"]
mod file;

use compose::{Project, Target};

use crate::seeds::{self, Seeds};

const PROJECTS: [&str; 8] = [
    "docs/examples/etcd",
    "docs/examples/hello",
    "docs/examples/kafka",
    "docs/examples/shop",
    "tests/live/second_day/projects/celery",
    "tests/live/second_day/projects/etcd",
    "tests/live/second_day/projects/postgres",
    "tests/live/second_day/projects/wordpress",
];
const VARIABLES: &str = "SET=a # b\nexport QUOTED=\"a\\n\\$b $SET\"\nTAG: '7'\nPORT=80\nEMPTY=\n";
const INLINE: &[&str] = &[
    r#"{"services": {"a": {"image": "a", "cpus": 1.50, "expose": [80]}}}"#,
    "x-a: &a\n  image: a\n  command: >-\n    a\n    b\nservices:\n  a: {<<: [*a], ports: !reset []}\n  b: {extends: a}\n\
     ---\nservices: {a: {env_file: .env, user: !override b}}\0A=${B:-1}",
    "services: {a: {image: a, expose: [80], x-mesolith: {ingress: a.example/b, canaries: 1, scratch: [/tmp]}}}",
    "services: {a: {image: a, x-mesolith: {members: {set: b, max_down: 2, may_stop: [a], ordered: true}, identity: true, allow: [/b]}}}",
    "services: {a: {image: a, volumes: [{type: bind, source: /a, target: /b, x-mesolith: {shared: host, backup: true}}]}}",
    "services: {a: {image: a, x-mesolith: {schedule: '0 3 * * *', priority: 1}}}",
    "services: {a: {image: a, command: --providers.docker, volumes: ['/run/docker.sock:/run/docker.sock']}, \
     b: {image: b, expose: [80], labels: ['traefik.http.routers.b.rule=Host(`b`)', \
     'traefik.http.routers.b.tls.domains[0].main=b', traefik.http.services.b.loadbalancer.server.port=80]}}",
];

pub(super) fn run(input: &[u8]) -> bool {
    let input = String::from_utf8_lossy(input);
    let (text, variables) = input.split_once('\0').unwrap_or((&input, ""));
    let _ = file::parse(text, "");
    let Ok(project) = Project::from_text(text, Some("shop".into()), variables) else {
        return false;
    };
    let _ = (project.to_json(), project.builds(), project.translate(&Target::default()));
    true
}

pub(super) fn seeds() -> Seeds {
    let mut all = seeds::inline(INLINE);
    all.extend(PROJECTS.map(|path| seeds::read(&format!("{path}/compose.yaml")).into_bytes()));
    let keys = seeds::read("scheduler/compose/tests/loader/keys.txt");
    let keys = keys.lines().filter_map(|line| line.split_once(": "));
    for (key, values) in keys.filter(|(key, _)| *key != "env_file") {
        all.extend(values.split(" | ").map(|value| project_with(key, value).into_bytes()));
    }
    all
}

/// Returns a project whose service has one key, with the objects and variables that its value refers to.
fn project_with(key: &str, value: &str) -> String {
    let image = if key == "image" { "" } else { "    image: a\n" };
    let objects = match key {
        "depends_on" | "links" | "volumes_from" => "  base: {image: a, volumes: [/a]}",
        "volumes" => "volumes: {data: , outside: {external: true}}",
        "networks" => "networks: {front: , back: {ipam: {config: [{subnet: 10.0.0.0/24}]}}}",
        "secrets" | "build" => "secrets: {token: {environment: SET}, key: {environment: SET}}",
        "configs" => "configs: {site: {content: a}}",
        _ => "",
    };
    let variables = if value.contains('$') || objects.contains("SET") { VARIABLES } else { "" };
    format!("services:\n  a:\n{image}    {key}: {value}\n{objects}\0{variables}")
}
