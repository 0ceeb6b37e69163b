//! Namespaces: what members may define, view and change, in every API.

use std::sync::Arc;

use protocol::access::Rights;
use scheduler_admission::json::Fields;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use crate::{Api, TaskAccess, authorize_task};

pub(super) fn member(name: &str, namespace: &str, operates: bool) -> Rights {
    let nothing = r#"{"permissive":false}"#.parse().expect("valid ACLs");
    Rights::new(Some(Arc::new(nothing)), Some(name.into()))
        .with_namespaces([(namespace.into(), operates)])
}

fn template() -> Value {
    let container = json!({"image": {"name": "nginx"}, "resources": {"cpus": 0.1, "mem": 32}});
    json!({"containers": [container], "network": {"bridge": {}}})
}

fn service(id: &str) -> Value {
    json!({"services": [{"id": id, "template": template()}]})
}

fn stateful(id: &str) -> Value {
    let mut body = service(id);
    body["services"][0]["template"]["volumes"] = json!([{"name": "data", "size": 8}]);
    body
}

/// Creates the namespaces `shop` and `blog`, and acts as an operator of the first.
pub(super) fn shop() -> Client {
    let mut client = Client::new(Api::Workloads);
    for name in ["shop", "blog"] {
        client.apply(&format!("PUT /namespaces/{name}"), json!({}));
    }
    client.permissions = member("ann", "shop", true);
    client
}

#[test]
fn a_definition_in_a_namespace_gets_its_role_and_confinement() {
    let mut client = shop();
    client.apply("PUT /services", service("shop/web"));
    client.apply("PUT /jobs", json!({"jobs": [{"name": "shop.backup", "template": template()}]}));
    assert_eq!(client.get("/services/shop/web")["role"], "shop");
    assert_eq!(&*client.harness.state().jobs["shop.backup"].spec.task.needs.role, "shop");
    let task = &client.operation("shop/web")["launch"]["task_infos"][0];
    assert_eq!(task["container"]["linux_info"]["seccomp"], json!({"unconfined": false}));
    assert_eq!(
        task["labels"]["labels"],
        json!([{"key": "mesolith.principal", "value": "namespace:shop"}])
    );
    let shown = client.get("/namespaces");
    assert_eq!(shown["namespaces"].items().len(), 1);
    assert_eq!(
        (&shown["namespaces"][0]["services"], &shown["namespaces"][0]["jobs"]),
        (&json!(1), &json!(1))
    );
    client.permissions = Rights::ALL;
    assert_eq!(client.send("DELETE /namespaces/shop", Value::Null).0, 409);
    for id in ["shop", "web-shop", &format!("blog/web-shop{}x", "-".repeat(60))] {
        assert_eq!(client.send("PUT /services", service(id)).0, 422, "{id}");
    }
    for id in ["other", "blog/web"] {
        let mut body = service(id);
        body["services"][0]["placement"] = json!({"role": "shop"});
        assert_eq!(client.send("PUT /services", body).0, 422, "{id}");
    }
}

#[test]
fn a_long_id_is_accepted_unless_its_dns_name_belongs_to_others() {
    let (mut client, name) = (shop(), "a".repeat(58));
    client.apply("PUT /services", service(&format!("shop/monitoring/{name}")));
    for id in [format!("shop/blog/{name}"), format!("shop/web{}x", "-".repeat(60))] {
        assert_eq!(client.send("PUT /services", service(&id)).0, 422, "{id}");
    }
    client.permissions = member("bob", "blog", true);
    let (status, error) = client.send("PUT /services", service(&format!("blog/monitoring/{name}")));
    assert_eq!(status, 422, "{error}");
    assert!(!error.to_string().contains("shop"), "{error}");
}

#[test]
fn a_member_cannot_reach_the_host() {
    let mut client = shop();
    let docker = |key: &str, value: &str| json!({"name": "a", "runtime": "docker", "parameters": [{"key": key, "value": value}]});
    let mount = |source: Value| json!([{"path": "/m", "source": source}]);
    let probe = json!({"tcp": {"port": {"number": 22}, "from": "client"}});
    let check =
        json!({"probe": probe, "interval": 1, "timeout": 1, "gracePeriod": 1, "maxFailures": 1});
    let mut cases = vec![
        ("image", Value::Null),
        ("image", json!({"name": "a", "runtime": "docker", "privileged": true})),
        ("image", json!({"name": "a", "pullSecret": "blog/registry"})),
        ("artifacts", json!([{"uri": "/etc/shadow"}])),
        ("environment", json!({"A": {"secret": "shop/../blog/password"}})),
        ("mounts", mount(json!({"host": "/"}))),
        ("mounts", mount(json!({"host": "other"}))),
        ("mounts", mount(json!({"secret": "password"}))),
        ("mounts", mount(json!({"external": {"name": "blog_data", "driver": "local"}}))),
        ("mounts", mount(json!({"external": {"name": "shop_data", "driver": "nfs"}}))),
        ("healthChecks", json!([check])),
        ("linux", json!({"seccomp": {"unconfined": true}})),
        ("linux", json!({"ipc": {"mode": "shareParent"}})),
    ];
    let parameters = "volume=/:/h mount=type=bind,src=/,dst=/h pid=host ipc=host uts=host network=host device=/dev/sda \
        cap-add=SYS_ADMIN cap-add=ALL cap-add=NET_RAW env=HOME env-file=/etc/shadow privileged=true \
        sysctl=kernel.shmmax=1 security-opt=seccomp=unconfined log-driver=syslog ulimit=rtprio=99";
    let pairs = parameters.split_whitespace().filter_map(|it| it.split_once('='));
    cases.extend(pairs.map(|(key, value)| ("image", docker(key, value))));
    let with = |field: &str, value: &Value| {
        let mut body = stateful("shop/web");
        let container = &mut body["services"][0]["template"]["containers"][0];
        container["command"] = json!({"shell": "true"});
        container[field] = value.clone();
        body
    };
    for (field, value) in &cases {
        let (status, body) = client.send("PUT /services", with(field, value));
        assert_eq!(status, 403, "{value}: {body}");
    }
    for (field, value) in
        [("placement", json!({"priority": 1})), ("dependencies", json!(["/blog/db"]))]
    {
        let mut body = service("shop/web");
        body["services"][0][field] = value;
        assert_eq!(client.send("PUT /services", body).0, 403, "{field}");
    }
    for network in [json!("host"), json!({"named": [{"name": "host"}]})] {
        let mut body = service("shop/web");
        body["services"][0]["template"]["network"] = network;
        assert_eq!(client.send("PUT /services", body).0, 403);
    }
    assert!(client.harness.state().services.is_empty());
    client.apply("PUT /services", with("image", &docker("cap-add", "cap_chown")));
}

#[test]
fn an_administrators_unconfined_definition_cannot_be_started_by_a_member() {
    let mut client = shop();
    let operator = std::mem::replace(&mut client.permissions, Rights::ALL);
    client.apply("PUT /services", super::typed::service("shop/agent", "true"));
    let mut job = super::typed::job("@daily");
    job["jobs"][0]["name"] = "shop.j".into();
    client.apply("PUT /jobs", job);
    client.permissions = operator;
    assert_eq!(client.get("/namespaces/shop")["unconfined"], json!(["/shop/agent", "shop.j"]));
    assert_eq!(client.send("POST /services/shop/agent/scale", json!({"instances": 2})).0, 403);
    assert_eq!(client.send("POST /jobs/shop.j/start?arguments=x", Value::Null).0, 403);
    let (state, context) = (client.harness.state(), client.context());
    let (framework, task) =
        (state.framework.expect("subscribed"), state.owners.keys().next().expect("a task"));
    let authorize = |access| {
        authorize_task(context.permissions, context.view.cluster, (framework, task), access)
    };
    assert_eq!(authorize(TaskAccess::Read), Ok(()));
    assert!(authorize(TaskAccess::Enter).is_err());
    client.apply("DELETE /services/shop/agent", Value::Null);
}

#[test]
fn responses_to_another_team_do_not_depend_on_what_a_namespace_contains() {
    let app = json!({"id": "/shop/web", "cmd": "true"});
    let requests = |deployment: &str| {
        let lines = format!(
            "GET /services,GET /services/shop/web,GET /deployments,GET /deployments/{deployment},GET /volumes,\
             GET /undefined,GET /jobs,GET /jobs/shop.j,GET /namespaces/shop,DELETE /groups/shop,\
             DELETE /services/shop/web,POST /services/shop/web/restart,POST /services/shop/db/wipe,\
             POST /jobs/shop.j/start,DELETE /jobs/shop.j,POST /deployments/{deployment}/cancel,\
             POST /deployments/{deployment}/promote,POST /deployments/{deployment}/rollback"
        );
        let plain = lines.split(',').map(|it| (Api::Workloads, it.to_owned(), Value::Null));
        let others = [
            (Api::Workloads, "PUT /services?dryRun=true", service("shop/web")),
            (Api::Workloads, "POST /services/shop/db/move-volumes", json!({"to": "blog/db"})),
            (Api::Marathon, "GET /groups", Value::Null),
            (Api::Marathon, "POST /apps", app.clone()),
            (Api::Marathon, "PUT /apps/shop/web", app.clone()),
            (Api::Marathon, "POST /groups", json!({"id": "/shop"})),
            (Api::Marathon, "PUT /groups", json!({"groups": []})),
            (Api::Marathon, "PUT /groups/shop", json!({"scaleBy": 0})),
            (Api::Marathon, "DELETE /groups/shop", Value::Null),
            (Api::Marathon, "DELETE /queue/shop/web/delay", Value::Null),
            (Api::Chronos, "POST /iso8601", json!({"name": "shop.j", "command": "true"})),
            (
                Api::Chronos,
                "POST /dependency",
                json!({"name": "blog.j", "command": "true", "parents": ["shop.j"]}),
            ),
        ];
        plain
            .chain(others.map(|(api, line, body)| (api, line.to_owned(), body)))
            .collect::<Vec<_>>()
    };
    let (mut empty, mut full) = (shop(), shop());
    full.apply("PUT /services", stateful("shop/db"));
    full.apply("DELETE /services/shop/db", Value::Null);
    full.apply("PUT /jobs", json!({"jobs": [{"name": "shop.j", "template": template()}]}));
    let started = full.send("PUT /services", service("shop/web")).1;
    for (api, line, body) in requests(started["deploymentId"].text()) {
        let [of_empty, of_full] = [&mut empty, &mut full].map(|client| {
            (client.api, client.permissions) = (api, member("bob", "blog", true));
            let (status, mut body) = client.send(&line, body.clone());
            body.as_object_mut().and_then(|it| it.remove("version"));
            (status, body)
        });
        assert_eq!(of_empty, of_full, "{line}");
        assert!(line.starts_with("GET") || of_full.0 >= 400, "{line}");
        full.permissions = member("vic", "shop", false);
        assert!(line.starts_with("GET") || full.send(&line, body).0 == 403, "{line}");
    }
}

#[test]
fn volumes_belong_to_the_team() {
    let mut client = shop();
    client.harness.host.author = Some("ann".into());
    client.apply("PUT /services", stateful("shop/db"));
    let instance = client.harness.instances("shop/db")[0].id;
    client.apply("DELETE /services/shop/db", Value::Null);
    assert_eq!(client.send("POST /services/shop/db/move-volumes", json!({"to": "blog/db"})).0, 403);
    (client.harness.host.author, client.permissions) =
        (Some("amy".into()), member("amy", "shop", true));
    client.apply("PUT /services", stateful("shop/db"));
    assert!(client.harness.state().services[&path("shop/db")].instances.contains_key(&instance));
    assert_eq!(client.get("/volumes")["volumes"][0]["owner"], "namespace:shop");
    client.apply("DELETE /services/shop/db?destroyVolumes=true", Value::Null);
}

#[test]
fn a_namespace_cannot_use_up_the_service_ports() {
    let mut client = shop();
    let with_ports = |id: &str, ports: Vec<Value>| {
        let mut body = service(id);
        body["services"][0]["instances"] = 0.into();
        body["services"][0]["template"]["containers"][0]["ports"] = ports.into();
        body
    };
    client.apply("PUT /services", with_ports("shop/a", vec![json!({"container": 80}); 1000]));
    assert_eq!(
        client.send("PUT /services", with_ports("shop/b", vec![json!({"container": 80})])).0,
        403
    );
    client.permissions = member("bob", "blog", true);
    for port in [80, 10_000] {
        let body = with_ports("blog/a", vec![json!({"container": 80, "service": port})]);
        assert_eq!(client.send("PUT /services", body).0, 403, "{port}");
    }
    client.apply("PUT /services", with_ports("blog/a", vec![json!({"container": 80})]));
}

#[test]
fn another_teams_service_neither_reveals_its_deployment_nor_blocks_a_group() {
    let mut client = Client::new(Api::Workloads);
    let started = client.send("PUT /services", super::typed::service("a/web", "true")).1;
    let acls = r#"{"permissive":false,"register_frameworks":[{"principals":{"type":"ANY"},"roles":{"values":["b"]}}],
        "run_tasks":[{"principals":{"type":"ANY"},"users":{"type":"ANY"}}]}"#;
    client.permissions =
        Rights::new(Some(Arc::new(acls.parse().expect("valid"))), Some("b".into()));
    let (status, body) = client.send("DELETE /groups/a", Value::Null);
    assert_eq!(status, 403);
    assert!(!body.to_string().contains(started["deploymentId"].text()), "{body}");
    let own = json!({"id": "own", "cmd": "true", "role": "b"});
    for _ in 0..2 {
        client.apply("PUT /marathon/groups/a", json!({"apps": [own], "groups": []}));
    }
    assert!(client.harness.state().service(&path("a/web")).is_some());
}
