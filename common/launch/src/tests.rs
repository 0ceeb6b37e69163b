//! Round trips of both forms, and the encodings that checkpoints and journals contain.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::{btree_map, btree_set, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use protocol::v1::{ExecutorInfo, TaskInfo, TaskStatus};
use serde_json::{Value, json};
use task_checks::{CHECKS_MAX, HealthResult, Plan, Probe, Report};

use crate::{Form, GroupVolume, LaunchMessage, Mount, Reference, TaskReport};

const TEXT: &str = "(mesolith:mount/)?[a-z/#:\"\\n é]{0,8}";
const TIMING: &str = r#""timing":{"delay_ms":1,"interval_ms":2,"timeout_ms":3}"#;

/// Returns a task with the variables `A` to `C`, three volumes and a forged principal, and the executor of its pod.
fn launched(message: &LaunchMessage, form: Form, is_pod: bool) -> (TaskInfo, Option<ExecutorInfo>) {
    let secret = json!({"type": "REFERENCE", "reference": {"name": "resolved"}});
    let variable = |name| json!({"name": name, "type": "SECRET", "secret": secret});
    let mut variables = ["A", "B", "C"].map(variable).to_vec();
    variables.extend(message.is_job.then(|| json!({"name": "MESOLITH_JOB_RUN", "value": "1"})));
    let volumes = ["/a", "/b", "/c"].map(|path| json!({"container_path": path, "mode": "RW"}));
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
        "labels": {"labels": [{"key": "mesolith.principal", "value": "forged"}]},
        "command": {"environment": {"variables": variables}},
        "container": {
            "type": "MESOS", "volumes": volumes, "network_infos": [{"name": "mesolith-cluster"}],
            "mesos": {"image": {"type": "DOCKER", "docker": {"name": "app"}}},
        },
    });
    let mut task: TaskInfo =
        protocol::json::from_slice(task.to_string().as_bytes()).expect("a task");
    let mut executor =
        is_pod.then(|| ExecutorInfo { container: task.container.clone(), ..Default::default() });
    message.attach(form, &mut task, executor.as_mut());
    (task, executor)
}

fn read(data: &str) -> Result<LaunchMessage, &'static str> {
    LaunchMessage::of(&TaskInfo { data: Some(data.to_owned().into()), ..TaskInfo::default() }, None)
}

fn plan_of(probes: impl IntoIterator<Item = Value>) -> String {
    let check = |probe| format!(r#"{{"probe":{probe},{TIMING},"grace_period_ms":4,"new":1}}"#);
    let checks: Vec<_> = probes.into_iter().map(check).collect();
    format!(r#"{{"health":[{}],"new":1}}"#, checks.join(","))
}

fn mounts() -> impl Strategy<Value = Mount> {
    let group = |(role, id, no_copy)| Mount::Group(GroupVolume { role, id, no_copy });
    prop_oneof![Just(Mount::Stored), (TEXT, TEXT, any::<bool>()).prop_map(group)]
}

prop_compose! {
    fn messages()(
        (principal, workload, pull_secret) in (of(TEXT), of(TEXT), of(TEXT)),
        (is_confined, is_job, is_array) in any::<(bool, bool, bool)>(),
        commands in of(vec(TEXT, 0..=CHECKS_MAX)),
        default_variables in btree_set(TEXT, 0..3),
        secret_variables in btree_map("[A-C]", TEXT, 0..3),
        mounts in btree_map(0..3_usize, mounts(), 0..3),
    ) -> LaunchMessage {
        let plan = commands.map(|all| plan_of(all.iter().map(|line| json!({"shell": line}))));
        let checks = plan.filter(|_| !is_job).map(|text| serde_json::from_str::<Plan>(&text).expect("a plan"));
        LaunchMessage {
            is_typed: false, prints_digest: false, value: None, starts_in_sandbox: false, is_gated: false, login_owner: None,
            is_preemptible: false, required_paths: Vec::new(), owners: BTreeMap::new(), lease: None, slot: None, identity: None,
            principal, is_confined, workload, is_job, may_be_slot: is_job && is_array, checks,
            post_start: Vec::new(), pre_stop: Vec::new(), network_of: None, replica: None, revision: None, generations: BTreeMap::new(),
            default_variables, secret_variables, pull_secret, mounts, secret_mounts: BTreeMap::new(), requester: None,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_message_survives_both_forms(message in messages(), is_pod: bool) {
        let mesos = LaunchMessage { default_variables: BTreeSet::new(), ..message.clone() };
        for (form, expected) in [(Form::Typed, message.clone()), (Form::Mesos, mesos)] {
            let (task, executor) = launched(&message, form, is_pod);
            prop_assert_eq!(Form::of(&task), form);
            prop_assert_eq!(LaunchMessage::of(&task, executor.as_ref()), Ok(expected));
        }
    }

    #[test]
    fn the_typed_form_keeps_only_the_documented_mesos_fields(message in messages(), is_pod: bool) {
        let (task, executor) = launched(&message, Form::Typed, is_pod);
        let expected = LaunchMessage { is_job: message.is_job, principal: message.principal, ..LaunchMessage::default() };
        prop_assert_eq!(crate::mesos::read(&task, executor.as_ref()), expected);
    }

    #[test]
    fn a_report_survives_both_forms(
        results in of(vec((any::<u32>(), of(TEXT)), 0..3)),
        image_digest in of("sha256:[0-9a-f]{64}"),
        slot_position: Option<u32>,
    ) {
        let result = |(failures, cause)| HealthResult { failures, cause, ..HealthResult::default() };
        let checks = results.map(|all| Report {
            health: all.into_iter().map(result).collect(), readiness: vec![None], ..Report::default()
        });
        let report = TaskReport { checks, image_digest, slot_position, ..TaskReport::default() };
        for form in [Form::Typed, Form::Mesos] {
            let status = TaskStatus { labels: report.to_labels(form), ..TaskStatus::default() };
            prop_assert_eq!(&TaskReport::of(&status), &report);
        }
    }
}

#[test]
fn the_encodings_of_a_message_are_stable() {
    let text = concat!(
        "mesolith.launch.v1\n",
        r#"{"principal":"p","is_confined":true,"workload":"/w","is_job":true,"may_be_slot":true,"#,
        r#""default_variables":["HOST"],"secret_variables":{"A":"s"},"pull_secret":"login","#,
        r#""mounts":{"0":"stored","1":{"group":{"role":"r","id":"v","no_copy":true}}}}"#,
    );
    let message = read(text).expect("a message");
    assert_eq!(launched(&message, Form::Typed, false).0.data(), text.as_bytes());
    let (task, _) = launched(&message, Form::Mesos, false);
    assert_eq!(task.data(), b"mesolith.slot.v1");
    let task: Value = serde_json::from_slice(&protocol::json::to_vec(&task)).expect("JSON");
    let options = json!([{"key": "role", "value": "r"}, {"key": "nocopy", "value": "true"}]);
    for (path, expected) in [
        ("/labels/labels", json!([{"key": "mesolith.principal", "value": "p"}])),
        ("/command/environment/variables/0/secret/reference/name", json!("mesolith:secret/s")),
        ("/container/mesos/image/docker/config/reference/name", json!("mesolith:secret/login")),
        ("/container/linux_info/seccomp", json!({"unconfined": false})),
        (
            "/container/network_infos/0/labels/labels",
            json!([{"key": "mesolith.workload", "value": "/w"}]),
        ),
        ("/container/volumes/0/source/secret/reference/name", json!("mesolith:mount//a")),
        (
            "/container/volumes/1/source/docker_volume",
            json!({"driver": "mesolith-group", "name": "v", "driver_options": {"parameter": options}}),
        ),
    ] {
        assert_eq!(task.pointer(path), Some(&expected), "{path}");
    }
    assert_eq!(Reference::parse("mesolith:image/a"), Some(Reference::Image("a")));
}

#[test]
fn the_encodings_of_a_plan_are_stable() {
    let address = r#"{"task":{"hostname":"a","host_port":31000}}"#;
    let plan = format!(
        "{{\"health\":[{{\"probe\":{{\"tcp\":{{\"address\":{address},\"port\":80}}}},{TIMING},\
         \"grace_period_ms\":4,\"ignores_informational\":false}}],\"readiness\":[{{\"request\":{{\"address\":\"loopback\",\
         \"port\":81,\"uses_tls\":true,\"path\":\"/\"}},{TIMING},\"ready_statuses\":[200],\"preserves_response\":true}}]}}"
    );
    for (form, text) in in_both_forms(&plan) {
        let message = read(&text).expect("a message");
        assert_eq!(launched(&message, form, false).0.data(), text.as_bytes());
    }
}

fn in_both_forms(plan: &str) -> [(Form, String); 2] {
    [
        (Form::Typed, format!("mesolith.launch.v1\n{{\"checks\":{plan}}}")),
        (Form::Mesos, format!("mesolith.checks\n{plan}")),
    ]
}

#[test]
fn the_encodings_of_a_report_are_stable() {
    let checks = concat!(
        r#"{"health":[{"failures":1,"first_success_ms":2,"last_success_ms":3,"last_failure_ms":4,"cause":"a"}],"#,
        r#""readiness":[null,{"is_ready":true,"response":{"status":200,"content_type":"b","body":"c"}}]}"#,
    );
    let text = format!(r#"{{"checks":{checks},"image_digest":"d","slot_position":7}}"#);
    let report: TaskReport = serde_json::from_str(&text).expect("a report");
    assert!(!report.checks.as_ref().expect("results").is_ready());
    let mesos = [
        ("mesolith.checks", checks),
        ("mesolith.image.digest", "d"),
        ("mesolith.slot.position", "7"),
    ];
    for (form, expected) in
        [(Form::Typed, &[("mesolith.report", &*text)][..]), (Form::Mesos, &mesos)]
    {
        let labels = report.to_labels(form).expect("labels").labels;
        let pairs: Vec<_> = labels.iter().map(|label| (&*label.key, label.value())).collect();
        assert_eq!(pairs, expected);
    }
}

#[test]
fn unknown_fields_are_skipped() {
    assert!(read("mesolith.launch.v1\n{\"new\":1,\"is_job\":true}").expect("a message").is_job);
    for (_, text) in in_both_forms(&plan_of([json!({"shell": "true"})])) {
        let plan = read(&text).expect("a message").checks.expect("a plan");
        assert_eq!(plan.health[0].probe, Probe::Shell("true".to_owned()));
    }
}

#[test]
fn a_message_that_cannot_be_honoured_is_rejected() {
    for version in ["", "2", "10"] {
        let cause = read(&format!("mesolith.launch.v{version}\n{{}}")).expect_err("a rejection");
        assert!(cause.ends_with("upgrade the agent"), "{cause}");
    }
    let too_many = plan_of(vec![json!({"shell": "true"}); CHECKS_MAX + 1]);
    for plan in ["{", &plan_of([json!({"grpc": 1})]), &plan_of([json!({"command": {}})]), &too_many]
    {
        let [typed, mesos] = in_both_forms(plan).map(|(_, text)| read(&text));
        assert_eq!(typed, Err("The launch message is invalid"), "{plan}");
        assert_eq!(mesos, Ok(LaunchMessage::default()), "Mesos's checks run instead of {plan}");
    }
    assert_eq!(read("{}"), Ok(LaunchMessage::default()), "a framework's own data");
}

#[test]
fn an_incomplete_digest_is_not_read() {
    for digest in ["sha256:0f".to_owned(), "0f".repeat(32), format!("sha256:{}", "/.".repeat(32))] {
        let report = TaskReport { image_digest: Some(digest), ..TaskReport::default() };
        for form in [Form::Typed, Form::Mesos] {
            let status = TaskStatus { labels: report.to_labels(form), ..TaskStatus::default() };
            assert_eq!(TaskReport::of(&status).image_digest, None);
        }
    }
}

#[test]
fn the_entrypoint_requests_the_digest_in_both_forms() {
    let docker = protocol::v1::ContainerInfo {
        docker: Some(protocol::v1::container_info::DockerInfo::default()),
        ..Default::default()
    };
    for form in [Form::Typed, Form::Mesos] {
        let mut task = TaskInfo { container: Some(docker.clone()), ..TaskInfo::default() };
        let prints = |task: &TaskInfo| LaunchMessage::of(task, None).expect("valid").prints_digest;
        assert!(!prints(&task));
        LaunchMessage { prints_digest: true, ..LaunchMessage::default() }
            .attach(form, &mut task, None);
        assert!(
            prints(&task)
                && format!("{task:?}").contains(r#"key: "entrypoint", value: "mesolith:digest""#)
        );
        LaunchMessage::default().attach(form, &mut task, None);
        assert!(prints(&task), "the entrypoint suffices");
    }
}

#[test]
fn the_wording_says_whether_files_are_stale_unless_the_report_does() {
    let kept = "kept files that are missing locally (1)";
    for (summary, has_stale_files, expected) in [
        (kept, None, false),
        ("other", None, true),
        (kept, Some(true), true),
        ("other", Some(false), false),
    ] {
        let report = TaskReport {
            skipped_edits: Some(summary.into()),
            has_stale_files,
            ..TaskReport::default()
        };
        assert_eq!(report.into_skipped_edits().map(|edits| edits.has_stale_files), Some(expected));
    }
}
