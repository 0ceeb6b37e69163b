//! What the keys of a project become on the cluster.

use compose::{Application, Kind, Names, OneOff, Project, Source, Target};
use scheduler_admission::definition::ServiceDefinition;
use serde_json::{Value, json};

use crate::project;
use crate::storage::having;

pub(crate) fn translate(text: &str, target: &Target) -> Result<Application, String> {
    let files = [("compose.yaml", text), ("site/index.html", "a"), ("empty/.gitkeep", "")];
    let (_root, options) = project(&files);
    let result = Project::load(&options).expect("it loads").translate(target);
    result.map_err(|all| all.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

/// Translates a service `web` with further keys, which start in line 4.
fn web(keys: &str) -> Result<Application, String> {
    let keys = keys.replace('\n', "\n    ");
    let text = format!(
        "services:\n  web:\n    image: a\n    {keys}\nvolumes: {{data: , pinned: {{x-mesolith: {{host: one}}}}}}"
    );
    translate(&text, &Target::default())
}

fn definition(keys: &str) -> Value {
    json!(web(keys).expect("valid").workloads.remove(0).definition)
}

fn container(keys: &str) -> Value {
    definition(keys)["template"]["containers"][0].take()
}

#[test]
fn a_service_requests_little_and_has_only_its_own_limits() {
    let plain = container("");
    assert_eq!(plain["resources"], json!({"cpus": 0.005, "mem": 8.0}));
    assert_eq!(plain["limits"], json!({"cpus": "unlimited", "mem": "unlimited"}));
    let limited = container("mem_limit: 32m\ndeploy: {resources: {reservations: {cpus: 2}}}");
    assert_eq!(limited["resources"], json!({"cpus": 2.0, "mem": 8.0}));
    assert_eq!(limited["limits"], json!({"cpus": "unlimited", "mem": {"atMost": 32.0}}));
}

#[test]
fn a_deployed_service_keeps_the_requests_of_release_0_3_0() {
    for (deployed, expected) in [("64m", 64.0), ("65m", 8.0)] {
        let old = web(&format!("mem_reservation: {deployed}")).expect("valid").workloads.remove(0);
        let mut target = Target::default();
        target.existing.add(&old.id, old.template(), None);
        let new = translate("services: {web: {image: a}}", &target).expect("valid");
        assert_eq!(json!(new.workloads[0].template().containers[0].resources.mem), json!(expected));
    }
}

#[test]
fn the_entrypoint_precedes_the_command() {
    let own = container("entrypoint: sh -c\ncommand: [echo $$A]\nenvironment: [A=1, ABSENT]");
    assert_eq!(own["image"]["parameters"], json!([{"key": "entrypoint", "value": "sh"}]));
    assert_eq!(own["command"], json!({"entrypoint": ["-c", "echo $A"]}));
    assert_eq!(own["environment"], json!({"A": "1"}));
}

#[test]
fn names_networks_and_ports_reach_the_cluster_network() {
    let text = "services:\n  My_db: {image: a, container_name: store, networks: [back], ports: ['127.0.0.1:1:2/udp']}\n  \
                web: {image: a, links: ['My_db:sql'], hostname: store, ports: ['80:3000'], x-mesolith: {ingress: A.org/b}}\n\
                networks: {back: }";
    let target = Target { namespace: Some("team".into()), ..Target::default() };
    let Application { workloads, warnings, .. } = translate(text, &target).expect("valid");
    let [db, web] = [0, 1].map(|it| json!(workloads[it].definition));
    assert_eq!(
        (&db["id"], &web["lifecycle"]["waitsFor"]),
        (&json!("/team/shop/my-db"), &json!([{"service": "my-db", "until": "started"}]))
    );
    let published = json!([{"port": 1, "target": 2, "protocol": "udp", "loopback": true}]);
    let expected = json!({"aliases": ["my_db", "sql", "store"], "segments": ["back"], "private": true, "published": published});
    assert_eq!(db["template"]["network"]["cluster"], expected);
    assert_eq!(
        web["template"]["network"]["cluster"],
        json!({"segments": ["default"], "private": true})
    );
    let route = &web["template"]["routes"][0];
    assert_eq!([&route["host"], &route["path"], &route["port"]], ["a.org", "/b", "port-3000"]);
    assert_eq!(
        warnings.iter().map(|it| &it.key).collect::<Vec<_>>(),
        ["services.web.hostname", "services.web.ports[0]"]
    );
}

#[test]
fn a_route_has_the_settings_of_a_site() {
    let text = "services: {web: {image: a, expose: [80], x-mesolith: {ingress: [\
                {host: a.org, sticky: true, hsts: true, compress: true, allow_from: 10.0.0.0/8, deny_from: [10.0.0.1], \
                password: staff, timeout: 10m, health: /up}, {host: www.a.org, redirect: a.org}]}}}\n\
                secrets: {staff: {file: site/index.html}}";
    let Application { workloads, secrets, .. } =
        translate(text, &Target::default()).expect("valid");
    let template = json!(workloads[0].template());
    let own = json!({
        "host": "a.org", "port": "port-80", "sticky": "cookie", "hsts": 31_536_000.0, "compress": true,
        "allowFrom": ["10.0.0.0/8"], "denyFrom": ["10.0.0.1"], "password": secrets[0].name, "timeout": 600.0,
    });
    assert_eq!(template["routes"], json!([own, {"host": "www.a.org", "redirect": "a.org"}]));
    let probe = json!({"http": {"port": {"number": 80}, "path": "/up", "host": "a.org"}});
    assert_eq!(template["containers"][0]["healthChecks"][0]["probe"], probe);
}

#[test]
fn a_service_is_internal_if_all_its_networks_are() {
    let text = "services:\n  a: {image: a, networks: [back], ports: ['1:2']}\n  \
                b: {image: a, networks: [back, front]}\n  c: {image: a, network_mode: none}\n\
                networks: {back: {internal: true}, front: {internal: false}}";
    let Application { workloads, warnings, .. } =
        translate(text, &Target::default()).expect("valid");
    let [a, b, c] = [0, 1, 2].map(|it| json!(workloads[it].template().network));
    assert_eq!(a["cluster"], json!({"segments": ["back"], "private": true, "internal": true}));
    assert_eq!(b["cluster"], json!({"segments": ["back", "front"], "private": true}));
    assert_eq!(c, json!({"named": [{"name": "none"}]}));
    assert_eq!(warnings.iter().map(|it| &it.key).collect::<Vec<_>>(), ["services.a.ports"]);
}

#[test]
fn only_direct_members_belong_to_a_project() {
    assert_eq!(
        ["my_app", "my-app"].map(|it| Names::new(None, it).group()),
        ["/my--app", "/my-app"]
    );
    let names = Names::new(Some("shop"), "shop");
    assert_eq!(
        (names.service("tasks"), names.job("a.b")),
        ("/shop/tasks-service".into(), "shop.a-b".into())
    );
    assert_eq!(
        ["/shop/web", "/shop/blog/web", "/shops/web"].map(|it| names.of_service(it)),
        [Some("web"), None, None]
    );
    assert_eq!(
        ["shop.a", "shop.blog.a", "shop"].map(|it| names.of_job(it)),
        [Some("a"), None, None]
    );
}

#[test]
fn a_local_mount_is_uploaded_unless_it_is_writable() {
    for (mount, is_upload) in [
        ("./site:/app", false),
        ("./site/index.html:/data/a", false),
        ("./site:/app\ndeploy: {mode: global}", true),
        ("./site:/app\ndeploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", true),
        ("./site:/data:ro", true),
        ("./site:/var/lib/db", false),
        ("./empty:/app", false),
        ("../absent:/app", false),
        ("{type: bind, source: ./site, target: /data, x-mesolith: {upload: true}}", true),
    ] {
        let Application { workloads, notes, warnings, .. } =
            web(&format!("volumes:\n- {mount}")).expect("valid");
        assert_eq!(workloads[0].uploads.len(), usize::from(is_upload), "{mount}");
        assert_eq!(volume(&json!(workloads[0].definition)).is_null(), is_upload, "{mount}");
        assert_eq!(workloads[0].seeds.is_empty(), is_upload || mount.contains("absent"), "{mount}");
        assert_eq!(
            [notes, warnings].concat()[0].message.contains("uploaded"),
            is_upload,
            "{mount}"
        );
    }
}

fn volume(definition: &Value) -> &Value {
    &definition["template"]["containers"][0]["mounts"][0]["source"]["group"]
}

#[test]
fn existing_data_is_never_replaced_by_an_upload_or_an_empty_volume() {
    let bound = translate(
        "services: {web: {image: a, volumes: ['./site:/app:ro']}}",
        &having("site.bind", None),
    );
    assert_eq!(volume(&json!(bound.expect("valid").workloads[0].definition))["name"], "site.bind");
    let named = |volume| {
        format!(
            "services: {{web: {{image: a, volumes: ['data:/a']}}}}\nvolumes: {{data: {volume}}}"
        )
    };
    for (volume, is_valid) in
        [("{}", true), ("{driver_opts: {o: bind, device: /a}}", false), ("{driver: nfs}", false)]
    {
        let error = translate(&named(volume), &having("data", None)).err();
        assert_eq!(error.map(|it| it.contains("export and wipe")), (!is_valid).then_some(true));
    }
}

#[test]
fn data_that_would_be_lost_split_or_exposed_is_reported() {
    let target = having("old", None);
    let report = |text: &str| {
        let warnings = |it: Application| it.warnings.iter().map(ToString::to_string).collect();
        translate(text, &target).map_or_else(|error| format!("error: {error}"), warnings)
    };
    let renamed = |it| {
        report(&format!(
            "services: {{a: {{image: a, volumes: ['new:/a']}}}}\nvolumes: {{new: {it}}}"
        ))
    };
    assert!(renamed("{}").contains("no longer mount 'old', which keeps its data"));
    assert!(renamed("{name: precious}").starts_with("error: "));
    let nested = "services: {a: {image: a, volumes: ['./files/in:/in']}, b: {image: a, volumes: ['./files:/a']}}";
    assert!(report(nested).contains("shares no files with ./files/in"));
    let secret = "services: {a: {image: a, volumes: ['./site:/a'], secrets: [b]}}\nsecrets: {b: {file: site/index.html}}";
    assert!(report(secret).contains("upload the secret 'b' unencrypted"));
    assert_eq!(report("services: {a: {image: redis, volumes: ['./data:/data']}}"), "");
}

#[test]
fn only_the_single_writer_of_a_volume_stops_first() {
    for (keys, is_exclusive) in [
        ("volumes: ['data:/a']\ndeploy: {update_config: {order: start-first}}", true),
        ("volumes: ['data:/a:ro']", false),
        ("volumes: ['data:/a']\nscale: 3", false),
        ("volumes: [{type: volume, source: data, target: /a, x-mesolith: {shared: true}}]", false),
    ] {
        let own = definition(keys);
        assert_eq!(volume(&own)["exclusive"] == true, is_exclusive, "{keys}");
        assert_eq!(volume(&own)["shared"] == true, keys.contains("shared"), "{keys}");
        assert_eq!(own["update"]["maximumSurge"] == 0.0, is_exclusive, "{keys}");
    }
    let pinned = definition("volumes: ['pinned:/a']");
    assert!(volume(&pinned)["host"] == "one" && pinned["placement"]["constraints"].is_null());
    assert_eq!(
        definition("volumes: ['pinned:/a', '/srv:/b']")["placement"]["constraints"],
        json!([{"field": "hostname", "operator": "IS", "value": "one"}])
    );
}

#[test]
fn instances_share_the_volume_of_a_driver_only_if_its_mount_says_so() {
    for (keys, is_shared) in
        [("", false), (", read_only: true", true), (", x-mesolith: {shared: true}", true)]
    {
        let mount = format!("{{type: volume, source: nfs, target: /a{keys}}}");
        let text = format!(
            "services: {{a: {{image: a, scale: 2, volumes: [{mount}]}}}}\nvolumes: {{nfs: {{driver: nfs}}}}"
        );
        let application = translate(&text, &Target::default()).expect(&text);
        assert_eq!(application.workloads[0].template().is_exclusive(), !is_shared, "{keys}");
    }
}

#[test]
fn a_local_path_of_the_command_line_is_read_only() {
    let files = [("compose.yaml", "services: {web: {image: a}}"), ("out/old", "a")];
    let (_root, mut options) = project(&files);
    let absolute = format!("{}/out:/b", options.current_directory);
    options.services = vec!["web".into()];
    options.additions =
        ["./out:/a", &absolute, "/srv/out:/c"].map(|it| ("volumes", it.into())).into();
    let loaded = Project::load(&options).expect("it loads");
    let mounts = &loaded.model.to_json()["services"]["web"]["volumes"];
    let is_read_only = |index: usize| mounts[index]["read_only"].to_string().contains("true");
    assert_eq!([0, 1, 2].map(is_read_only), [true, true, false], "{mounts}");
    assert!(loaded.warnings.iter().any(|it| it.message.contains("is mounted read-only")));
}

#[test]
fn a_reserved_name_is_announced_and_can_be_resolved() {
    let application =
        translate("services: {tasks: {image: a}}", &Target::default()).expect("valid");
    assert!(application.notes[0].message.contains("/tasks-service"), "{:?}", application.notes);
    let names = Names::new(Some("team"), "tasks");
    assert_eq!(Names::respell("/team/tasks"), names.group());
    assert_eq!(Names::respell("/team/tasks/versions"), names.service("versions"));
    assert_eq!(Names::respell("/team/shop/tasks-2"), "/team/shop/tasks-2");
}

#[test]
fn volumes_from_shares_named_and_anonymous_volumes() {
    let text = "services:\n  a: {image: a, volumes: [/x]}\n  b: {image: a, volumes_from: [a], volumes: ['data:/y']}\n  \
                c: {image: a, volumes_from: ['b:ro']}\nvolumes: {data: }";
    let workloads = translate(text, &Target::default()).expect("valid").workloads;
    let mounts = |at: usize| {
        let all = json!(workloads[at].template().containers[0].mounts);
        let line =
            |it: &Value| json!([it["path"], it["source"]["group"]["name"], it["readOnly"] == true]);
        all.as_array().expect("a list").iter().map(line).collect::<Value>()
    };
    assert_eq!(mounts(0), json!([["/x", "a-x.anonymous", false]]));
    assert_eq!(mounts(2), json!([["/y", "data", true], ["/x", "a-x.anonymous", true]]));
}

#[test]
fn the_users_of_written_host_paths_stay_on_one_agent() {
    for (mount, rest, is_anchored) in [
        ("/srv/db:/a", "", true),
        ("/etc/pihole:/a", "", true),
        ("/srv/db:/a:ro", "}\n  db: {image: a, volumes: ['/srv:/a']", true),
        ("/srv/db:/a:ro", "", false),
        ("/etc/localtime:/a", "", false),
        ("/srv/db:/a", ", deploy: {placement: {constraints: [node.hostname == a]}}", false),
        ("/srv/db:/a", ", deploy: {placement: {max_replicas_per_node: 1}}", true),
        ("/srv/db:/a", ", deploy: {mode: global}", false),
    ] {
        let text = format!("services:\n  web: {{image: a, volumes: ['{mount}']{rest}}}");
        let web = translate(&text, &Target::default()).expect("valid").workloads.pop();
        let anchor = &json!(web.expect("web").definition)["template"]["containers"][0]["mounts"][1];
        assert_eq!(anchor["source"]["group"]["name"] == "host-paths.bind", is_anchored, "{text}");
    }
}

#[test]
fn a_target_selects_and_scales_services() {
    let text = "services: {web: {image: a, depends_on: [db]}, db: {image: a}}";
    let target = |scaled: &str| Target {
        services: vec!["web".into()],
        skips_dependencies: true,
        scales: vec![(scaled.into(), 3)],
        ..Target::default()
    };
    let workloads = translate(text, &target("web")).expect("valid").workloads;
    assert_eq!((workloads.len(), &json!(workloads[0].definition)["instances"]), (1, &json!(3)));
    assert!(translate(text, &target("wb")).expect_err("unknown").contains("no service 'wb'"));
}

#[test]
fn restart_policies_become_those_of_the_cluster() {
    for (keys, policy, retries) in [
        ("", "never", None),
        ("ports: ['80:80']", "always", None),
        ("restart: 'no'", "never", None),
        ("restart: unless-stopped", "always", None),
        ("restart: on-failure:3", "onFailure", Some(3)),
        (
            "deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}",
            "onFailure",
            Some(2),
        ),
    ] {
        let expected =
            json!({"restart": policy, "retries": retries, "step": false, "keepsContainers": true});
        let service: ServiceDefinition =
            serde_json::from_value(definition(keys)).expect("a service");
        assert_eq!(service.lifecycle, serde_json::from_value(expected).expect("valid"), "{keys}");
    }
}

#[test]
fn a_text_reaches_no_file() {
    let load = |keys: &str| {
        let text = format!("\u{feff}services:\r\n  web: {{image: $IMAGE, {keys}}}\r\n");
        let project =
            Project::from_text(&text, Some("shop".into()), "IMAGE=a").map_err(|it| vec![it]);
        project.and_then(|it| it.translate(&Target::default()))
    };
    let own = load("env_file: [{path: /etc/passwd, required: false}]").expect("valid").workloads;
    assert_eq!(json!(own[0].definition)["template"]["containers"][0]["image"]["name"], "a");
    for keys in [
        "env_file: /etc/passwd",
        "label_file: /etc/passwd",
        "extends: {file: /etc/passwd, service: a}",
        "volumes: ['./etc:/a']",
        "secrets: [a]}\nsecrets: {a: {file: /etc/passwd}",
    ] {
        let errors = load(keys).expect_err(keys);
        assert!(errors[0].message.contains("no local files") && errors[0].line > 1, "{errors:?}");
    }
}

#[test]
fn a_service_that_another_awaits_is_a_step_also_when_selected_alone() {
    let text = "services:\n  web: {build: ., depends_on: {migrate: {condition: service_completed_successfully}}}\n  \
                migrate: {image: a, depends_on: [db], restart: 'on-failure:2', secrets: [key]}\n  db: {image: a}\n\
                secrets: {key: {environment: SET}}";
    let selected = Target { services: vec!["migrate".into()], ..Target::default() };
    let Application { workloads, secrets, .. } = translate(text, &selected).expect("valid");
    let kinds: Vec<_> = workloads.iter().map(|it| (it.id.as_str(), it.kind)).collect();
    assert_eq!(kinds, [("/shop/db", Kind::Service), ("/shop/migrate", Kind::Step)]);
    assert_eq!(json!(workloads[1].definition)["lifecycle"]["retries"], 2);
    assert_eq!(
        (secrets[0].name.as_str(), &secrets[0].source),
        ("shop/key", &Source::Content("outer".into()))
    );
    let run = OneOff {
        service: "db".into(),
        name: "run-1".into(),
        command: vec!["ls".into()],
        ..OneOff::default()
    };
    let once = translate(text, &Target { one_off: Some(run), ..Target::default() })
        .expect("valid")
        .workloads;
    assert_eq!((once.len(), once[0].id.as_str(), once[0].kind), (1, "shop.run-1", Kind::Run));
    assert_eq!(
        json!(once[0].definition)["template"]["containers"][0]["command"],
        json!({"entrypoint": ["ls"]})
    );
}

#[test]
fn what_cannot_be_honoured_is_an_error_with_its_line() {
    for (keys, cause) in [
        ("volumes: ['/var/run/docker.sock:/a']", "no Docker daemon"),
        (
            "volumes: [{type: bind, source: ./absent, target: /a, read_only: true, bind: {create_host_path: false}}]",
            "does not exist",
        ),
        ("post_start: [{command: a, privileged: true}]", "the privileges of its service"),
        ("network_mode: container:a", "not supported"),
        ("ports: ['10.0.0.1:80:80']", "remove the address"),
        (
            "networks: {default: {ipv4_address: 10.0.0.2}}\ncommand: [10.0.0.2:53]",
            "the files use this one",
        ),
        ("mac_address: a", "not supported"),
        ("x-mesolith: {ingres: a}", "expected a mapping with the keys"),
        ("x-mesolith: {ingress: a.org}", "needs `host`, and `port`"),
        ("x-mesolith: {ingress: {host: a.org, port: 1, password: hunter2}}", "entry of `secrets`"),
        ("x-mesolith: {ingress: {host: a.org, port: 1, allow_from: []}}", "at least one address"),
        ("x-mesolith: {ingress: {host: a.org, port: 1, sticky: yes}}", "cookie or address"),
        ("x-mesolith: {canaries: some}", "expected a whole number"),
    ] {
        let error = web(keys).expect_err(keys);
        assert!(
            error.starts_with("compose.yaml:4: services.web.") && error.contains(cause),
            "{error}"
        );
    }
}

#[test]
fn a_value_that_cannot_start_is_reported_at_its_key() {
    for (keys, line, key) in [
        ("cap_add:\n- CHOWN\n- NET_ADMN", 6, "cap_add[1]"),
        ("stop_signal: SIGTREM", 4, "stop_signal"),
        ("ulimits: {nofiles: 1024}", 4, "ulimits.nofiles"),
        ("dns: [nonsense]", 4, "dns[0]"),
        ("sysctls: {vm.max_map_count: 262144}", 4, "sysctls.vm.max_map_count"),
        ("network_mode: host\nuser: a\nsysctls: {net.a: 1}", 6, "sysctls.net.a"),
        ("mem_limit: 2g\nmemswap_limit: 1g", 5, "memswap_limit"),
        ("tmpfs: ['/a:suid']", 4, "tmpfs[0]"),
        ("security_opt: ['seccomp:own.json']", 4, "security_opt[0]"),
        ("stop_grace_period: 9000h", 4, "stop_grace_period"),
    ] {
        let error = web(keys).expect_err(keys);
        assert!(
            error.starts_with(&format!("compose.yaml:{line}: services.web.{key}: ")),
            "{error}"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}

#[test]
fn an_error_of_the_master_is_traced_to_its_key() {
    let mut workload =
        web("volumes: ['data:/b', '/proc:/a']\nports: ['1:2']").expect("valid").workloads.remove(0);
    workload.mount_uploads(|_| Err(())).expect("no uploads");
    for (field, expected) in [
        ("template/containers(0)/mounts(0)", "4: services.web.volumes[1]"),
        ("template/network/cluster/published(0)", "5: services.web.ports[0]"),
        ("id", "2: services.web: id"),
    ] {
        assert_eq!(
            workload.report(field, "why").to_string(),
            format!("compose.yaml:{expected}: why")
        );
    }
}

/// Another order or spelling would restart the instances that release 0.3.0 deployed.
#[test]
fn parameters_keep_their_released_order_and_spelling() {
    let keys = "volumes: [{type: tmpfs, target: /t}, {type: tmpfs, target: /u, tmpfs: {size: 1k, mode: 0o700}}]\n\
                extra_hosts: ['a:10.0.0.1']\ndevices: [/dev/a]\nulimits: {core: -1}\nsysctls: [net.a=1]\n\
                stop_signal: quit\ndns_opt: [b]\ncap_add: [cap_chown]";
    let workload = web(keys).expect("valid").workloads.remove(0);
    let image = workload.template().containers[0].image.as_ref().expect("an image");
    let flags: Vec<_> = image
        .parameters
        .iter()
        .map(container_model::Parameter::spelling)
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let expected = "cap-add=cap_chown dns-option=b stop-signal=quit sysctl=net.a=1 ulimit=core=-1:-1 \
                    device=/dev/a:/dev/a:rwm add-host=a:10.0.0.1 tmpfs=/t: tmpfs=/u:size=1024,mode=700";
    assert_eq!(flags.join(" "), expected);
}

/// Each value must change the result, which includes the diagnostics.
#[test]
fn no_key_is_dropped_silently() {
    let result = |line: &str| {
        let text = format!(
            "services:\n  base: {{image: a}}\n  web:\n    <<: {{image: a}}\n    {line}\nvolumes: {{data: , outside: }}\n\
             networks: {{front: , back: }}\nsecrets: {{token: {{file: a}}, key: {{file: a}}}}\nconfigs: {{site: {{content: a}}}}"
        );
        let translated = translate(&text, &Target::default()).ok()?;
        let web = translated.workloads.into_iter().find(|it| it.name == "web")?;
        let builds = Project::load(&project(&[("compose.yaml", &text)]).1).ok()?.builds().0.len();
        Some((web.definition, web.uploads.len(), translated.warnings, builds))
    };
    let (plain, mut unchanged) = (result(""), Vec::new());
    for (key, values) in include_str!("keys.txt").lines().filter_map(|it| it.split_once(": ")) {
        let lines =
            values.split(" | ").filter(|_| key != "env_file").map(|it| format!("{key}: {it}"));
        unchanged.extend(lines.filter(|it| result(it) == plain));
    }
    let defaults = [
        "command: \"\"",
        "command: []",
        "command: null",
        "ports: []",
        "restart: no",
        "read_only: false",
        "pull_policy: if_not_present",
        "x-note: {a: 1}",
    ];
    assert_eq!(unchanged, defaults);
}

#[test]
fn a_host_path_can_be_required_and_backed_up() {
    let mount =
        |keys: &str| format!("volumes: [{{type: bind, source: /srv/db, target: /d, {keys}}}]");
    assert_eq!(
        container(&mount("bind: {create_host_path: false}"))["requiredPaths"],
        json!(["/srv/db"])
    );
    // Only a path that every agent has needs no anchor.
    for (value, mounts) in [("host", 2), ("true", 1)] {
        let shared = container(&mount(&format!("x-mesolith: {{shared: {value}}}")));
        assert_eq!(shared["sharedPaths"], json!(["/srv/db"]));
        assert_eq!(shared["mounts"].as_array().map(Vec::len), Some(mounts));
    }
    let saved = container(&mount("x-mesolith: {backup: true}"));
    let marker = &saved["mounts"][0]["source"]["group"];
    assert_eq!(
        json!([marker["name"], marker["kind"], marker["origin"]]),
        json!(["srv-db.host", "hostPath", "/srv/db"])
    );
    for keys in
        ["read_only: true, x-mesolith: {backup: true}", "x-mesolith: {backup: true, shared: true}"]
    {
        assert!(web(&mount(keys)).is_err_and(|it| it.contains("cannot back up /srv/db")), "{keys}");
    }
}

#[test]
fn members_is_a_flag_in_any_spelling() {
    let members = |value: &str| definition(&format!("x-mesolith: {{members: {value}}}"));
    for (flag, spellings) in [("false", ["no", "off", "False"]), ("true", ["yes", "on", "TRUE"])] {
        assert_eq!(spellings.map(members), [flag; 3].map(members));
    }
    assert_eq!(members("none")["lifecycle"]["members"]["set"], "none");
}

#[test]
fn the_placeholder_of_the_slot_may_have_spaces() {
    let translated = |slot: &str| {
        let file = "services: {db: {image: a, hostname: 'db-SLOT', environment: {A: '{{ .B }}SLOT{{'}, volumes: ['data:/a']}}\n\
                    volumes: {data: {name: 'data-SLOT'}}";
        let application = translate(&file.replace("SLOT", slot), &Target::default());
        json!(application.expect("valid").workloads[0].template())
    };
    let template = translated("{{ .Task.Slot }}");
    assert_eq!(template, translated("{{.Task.Slot}}"));
    assert_eq!(template["volumes"][0]["name"], "data");
    assert_eq!(template["containers"][0]["environment"]["A"], "{{ .B }}{{.Task.Slot}}{{");
}

#[test]
fn the_placeholder_of_the_slot_in_a_command_is_warned_of() {
    for (keys, expected) in [
        ("command: serve --id {{ .Task.Slot }}", &["services.web.command"][..]),
        ("entrypoint: [serve, 'n{{.Task.Slot}}']", &["services.web.entrypoint"]),
        ("command: serve --format {{.Name}}", &[]),
    ] {
        let warnings = web(keys).expect("valid").warnings;
        assert_eq!(warnings.iter().map(|it| it.key.as_str()).collect::<Vec<_>>(), expected);
    }
}
