//! A setting that restricts or protects is honored or rejected, unless the deployed release has ignored it.

use compose::{Application, OneOff, Project, Target, Workload};
use scheduler_core::template::{Mount, MountSource};
use serde_json::json;

use crate::translation::translate;

/// Translates a service with further keys, which are in line 4.
fn web(keys: &str, is_lenient: bool) -> Result<Application, String> {
    let text = format!(
        "services:\n  web:\n    image: a\n    {keys}\nsecrets: {{key: {{file: a}}}}\nconfigs: {{site: {{content: a}}}}"
    );
    translate(&text, &Target { is_lenient, ..Target::default() })
}

fn workload(keys: &str, is_lenient: bool) -> Workload {
    let mut workload = web(keys, is_lenient).expect(keys).workloads.remove(0);
    let store = |upload: &compose::Upload| {
        let (path, source) = (upload.target.clone(), MountSource::File(String::new()));
        Ok::<_, ()>(Mount { path, source, read_only: true, mode: None, owner: None })
    };
    workload.mount_uploads(store).expect("stored");
    workload
}

#[test]
fn secrets_and_configs_have_their_owner_and_mode() {
    for (keys, strict, lenient) in [
        (
            "uid: '999', gid: '70', mode: 0600",
            json!([0o600, {"uid": 999, "gid": 70}]),
            json!([null, null]),
        ),
        ("gid: '70'", json!([null, {"gid": 70}]), json!([null, null])),
        ("uid: '0', mode: 0400", json!([0o400, {"uid": 0}]), json!([0o400, null])),
        ("mode: 0440", json!([0o440, null]), json!([0o440, null])),
    ] {
        for entry in ["secrets: [{source: key", "configs: [{source: site"] {
            let found = [false, true].map(|is_lenient| {
                let workload = workload(&format!("{entry}, {keys}}}]"), is_lenient);
                let mount = &workload.template().containers[0].mounts[0];
                json!([mount.mode, mount.owner])
            });
            assert_eq!([&found[0], &found[1]], [&strict, &lenient], "{entry}, {keys}");
        }
    }
    let error = web("secrets: [{source: key, uid: postgres}]", false).expect_err("a name");
    assert_eq!(error, "compose.yaml:4: services.web.secrets[0].uid: expected a numeric id");
}

/// Other bytes would make an unchanged project a new release.
#[test]
fn a_lenient_release_stores_its_source_unchanged() {
    let text = "services: {web: {image: a}}".to_owned();
    let project = Project::from_text(&text, Some("shop".into()), "").expect("it loads");
    assert!(json!(project.release_source(true)).get("is_strict").is_none());
    assert!(project.release_source(false).is_strict);
    assert!(project.source.has_texts([&text]) && !project.source.has_texts([&format!("{text} #")]));
}

#[test]
fn a_restriction_that_cannot_be_honored_is_an_error_unless_it_is_deployed() {
    for (keys, key) in [
        ("logging: {driver: fluentd}", "logging.driver"),
        ("storage_opt: {size: 1g}", "storage_opt"),
        (
            "blkio_config: {device_write_bps: [{path: /dev/a, rate: 1m}]}",
            "blkio_config.device_write_bps",
        ),
        ("cgroup_parent: a", "cgroup_parent"),
        ("oom_kill_disable: true", "oom_kill_disable"),
        ("volumes: [{type: tmpfs, target: /a, read_only: true}]", "volumes[0]"),
        ("volumes: [{type: volume, target: /a, read_only: true}]", "volumes[0]"),
        ("volumes: ['data:/a']\nvolumes: {data: {driver_opts: {size: 1g}}}", "driver_opts.size"),
        (
            "volumes: ['data:/a']\n    deploy: {mode: global}\nvolumes: {data: {driver_opts: {size: 1g}}}",
            "driver_opts.size",
        ),
        ("deploy: {restart_policy: {max_attempts: 3}}", "restart_policy"),
        ("deploy: {mode: global, restart_policy: {condition: none}}", "restart_policy"),
        ("deploy: {placement: {constraints: [node.platform.os == windows]}}", "constraints[0]"),
        ("deploy: {placement: {constraints: [node.role == leader]}}", "constraints[0]"),
    ] {
        let error = web(keys, false).expect_err(keys);
        assert!(error.contains(&format!("{key}: ")) && error.lines().count() == 1, "{error}");
        let warnings = web(keys, true).expect(keys).warnings;
        assert!(warnings.iter().any(|warning| warning.key.ends_with(key)), "{warnings:?}");
    }
}

#[test]
fn harmless_settings_deploy() {
    for keys in [
        "blkio_config: {weight: 300}",
        "oom_kill_disable: false",
        "platform: linux/amd64",
        "pull_policy: daily",
        "logging: {options: {compress: 'true'}}",
        "deploy: {mode: global, restart_policy: {condition: on-failure}}",
        "deploy: {placement: {constraints: [node.platform.os == linux, node.platform.os != windows]}}",
    ] {
        web(keys, false).expect(keys);
    }
}

#[test]
fn a_manager_is_the_host_of_a_master() {
    for (test, role) in [
        ("== manager", "master"),
        ("!=manager", "agent"),
        ("==worker", "agent"),
        ("!= Worker", "master"),
    ] {
        let keys = format!("deploy: {{placement: {{constraints: [node.role {test}]}}}}");
        let rules = |is_lenient| {
            json!(workload(&keys, is_lenient).definition)["placement"]["constraints"].take()
        };
        assert_eq!(rules(false), json!([{"field": "@role", "operator": "IS", "value": role}]));
        assert!(rules(true).is_null());
    }
}

#[test]
fn an_image_that_must_not_be_pulled_must_be_pushed() {
    let never = workload("pull_policy: never", false);
    let error = never.check_pull_policy(|_| false).expect_err("it would be pulled");
    assert_eq!((error.line, error.key.as_str()), (4, "services.web.pull_policy"));
    never.check_pull_policy(|_| true).expect("it is pushed");
    workload("pull_policy: never", true).check_pull_policy(|_| false).expect("it is deployed");
}

#[test]
fn a_secret_replaces_the_value_of_a_variable() {
    let environment = |workload: &Workload| json!(workload.template().containers[0].environment);
    let keys = "environment: {A: plain, C: plain}\n    secrets: [{source: key, x-mesolith: {variable: [A, B]}}]";
    let (service, secret) = (workload(keys, false), json!({"secret": "shop/key"}));
    assert_eq!(environment(&service), json!({"A": secret, "B": secret, "C": "plain"}));

    let text =
        format!("services:\n  web:\n    image: a\n    {keys}\nsecrets: {{key: {{file: a}}}}");
    let given = vec![("A".into(), "given".into())];
    let run = OneOff {
        service: "web".into(),
        name: "run".into(),
        environment: given,
        ..OneOff::default()
    };
    let once =
        translate(&text, &Target { one_off: Some(run), ..Target::default() }).expect("valid");
    assert_eq!(environment(&once.workloads[0]), json!({"A": "given", "B": secret, "C": "plain"}));

    for (keys, cause) in [
        ("secrets: [{source: key, x-mesolith: {variable: A=b}}]", "the name of a variable"),
        ("secrets: [{source: key, x-mesolith: {variable: [A, A]}}]", "already has a secret"),
        ("secrets: [{source: key, x-mesolith: {variables: A}}]", "the keys variable"),
        ("configs: [{source: site, x-mesolith: {variable: A}}]", "only a secret"),
    ] {
        assert!(web(keys, false).expect_err(keys).contains(cause), "{keys}");
    }
}
