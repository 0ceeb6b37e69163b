//! Tests of the built-in scheduler's launch message. Requires root and busybox-static.

use std::path::Path;

use protocol::v1;
use serde_json::{Value, json};
use task_launch::{Form, GroupVolume, LaunchMessage, Mount};

use crate::support::busybox::{BUSYBOX, image, is_available, save_with};
use crate::support::containers::in_container;
use crate::support::outcome::{launch_error, output_of};
use crate::support::{AgentProcess, FakeMaster, connected, task};

const NET_RAW: u64 = 1 << 13;

async fn with_image(work: &Path, images: &Path) -> (FakeMaster, AgentProcess) {
    save_with(&json!({ "Env": ["PATH=/bin", "HOST=0.0.0.0"] }), &images.join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.display());
    connected(work, &["--isolation=filesystem/linux", &registry]).await
}

fn docker() -> Value {
    json!({ "type": "DOCKER", "docker": { "image": "tiny:1" } })
}

#[tokio::test(flavor = "multi_thread")]
async fn both_forms_confine_a_task_and_the_typed_one_keeps_the_variables_of_its_image() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let names = ["HOST", "PORT"].map(str::to_owned);
    let default_variables = names.clone().into();
    let message = LaunchMessage { is_confined: true, default_variables, ..Default::default() };
    let variables = names.map(|name| v1::environment::Variable {
        name,
        value: Some("given".into()),
        ..Default::default()
    });
    let script =
        "echo $HOST $PORT $(busybox grep -E 'CapBnd|Seccomp:' /proc/self/status | busybox cut -f2)";
    for (kind, container) in [("docker", docker()), ("mesos", image("tiny:1"))] {
        for (form, host) in [(Form::Typed, "0.0.0.0"), (Form::Mesos, "given")] {
            let mut task = in_container(task(&format!("{kind}-{form:?}"), script), &container);
            task.command.as_mut().expect("a command").environment =
                Some(v1::Environment { variables: variables.to_vec() });
            message.attach(form, &mut task, None);
            let output = output_of(&master, work.path(), task).await;
            let words: Vec<_> = output.split_whitespace().collect();
            let raw = u64::from_str_radix(words[2], 16).expect("capabilities") & NET_RAW;
            assert_eq!((words[0], words[1], raw, words[3]), (host, "given", 0, "2"), "{kind}");
        }
    }
}

/// Without its data, the task is what an agent that ignores the message reads.
#[tokio::test(flavor = "multi_thread")]
async fn a_task_does_not_start_without_its_message() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let confined = LaunchMessage { is_confined: true, ..Default::default() };
    let mounting = |mount| LaunchMessage { mounts: [(0, mount)].into(), ..Default::default() };
    let group = GroupVolume { role: "r".into(), id: "v".into(), no_copy: false };
    for (id, mut container, message, expected) in [
        ("docker", docker(), confined.clone(), "seccomp"),
        ("mesos", image("tiny:1"), confined, "seccomp"),
        ("file", docker(), mounting(Mount::Stored), "cannot resolve secret"),
        ("volume", docker(), mounting(Mount::Group(group)), "cannot mount volume"),
    ] {
        container["volumes"] =
            json!([{ "host_path": "data", "container_path": "/data", "mode": "RW" }]);
        let mut task = in_container(task(id, "true"), &container);
        message.attach(Form::Typed, &mut task, None);
        let cause = launch_error(&master, v1::TaskInfo { data: None, ..task }).await;
        assert!(cause.contains(expected), "{id}: {cause}");
    }
}
