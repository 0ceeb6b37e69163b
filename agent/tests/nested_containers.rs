//! Tests of nested containers with their own images, volumes and URIs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use protocol::v1::TaskState::{TaskFailed, TaskKilled, TaskRunning};
use protocol::v1::task_status::Reason;
use protocol::v1::{CheckInfo, CommandInfo, Resource, TaskStatus, check_info};
use serde_json::{Value, json};

use crate::support;
use crate::support::busybox::{BUSYBOX, image, save};
use crate::support::containers::{can_create_namespaces, in_container, sandbox};
use crate::support::networks::{Bridge, is_available, network};
use crate::support::session::{Output, call, wait, with_limits};
use crate::support::{AgentProcess, FakeMaster, executor, poll, task};

/// Starts a master and an agent with one task, and returns the task's container id.
async fn with_parent(
    work: &Path,
    flags: &[&str],
    container: &Value,
) -> (FakeMaster, AgentProcess, String) {
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_with(&master, work, flags);
    master.wait_connected(1).await;
    let parent = launch_parent(&master, container).await;
    (master, agent, parent)
}

async fn launch_parent(master: &FakeMaster, container: &Value) -> String {
    let mut task = task("parent", "sleep 1000 || exec busybox sleep 1000");
    task.resources.push(protocol::v1::Resource::scalar("disk", 8.0));
    master.launch(in_container(task, container)).await;
    let status = master.wait_state("parent", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id);
    id.expect("a container").value
}

fn launch(
    port: u16,
    path: &[&str],
    script: &str,
    container: &Value,
) -> support::http::HttpResponse {
    let mut merged = json!({ "type": "MESOS" });
    for (name, value) in container.as_object().expect("an object") {
        merged[name] = value.clone();
    }
    let more = json!({ "command": { "value": script }, "container": merged });
    call(port, "LAUNCH_NESTED_CONTAINER", path, more)
}

/// Runs a nested container that must succeed and returns its output.
fn run_nested(agent: &AgentProcess, path: &[&str], script: &str, container: &Value) -> String {
    let launched = launch(agent.port, path, script, container);
    assert_eq!(launched.status, 200, "{}", launched.text());
    let descend = |base: PathBuf, own: &&str| base.join("containers").join(own);
    let own = path.iter().skip(1).fold(sandbox(&agent.work_dir, "parent"), descend);
    let read = |name: &str| fs::read_to_string(own.join(name)).expect("its output");
    assert_eq!(wait(agent.port, path), Some(0), "{}", read("stderr"));
    read("stdout")
}

fn shared(path: &str, inside: &str) -> Value {
    let path = json!({ "type": "PARENT", "path": path });
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": path });
    json!({ "volumes": [{ "container_path": inside, "mode": "RW", "source": source }] })
}

/// Lists the parent's sandboxes, including nested ones, and the runtime directories.
fn leftovers(work: &Path) -> Vec<String> {
    let runs = sandbox(work, "parent").parent().map(Path::to_owned).expect("a directory");
    let names = |directory: PathBuf| fs::read_dir(directory).expect("a directory").flatten();
    let mut all: Vec<_> = names(runs).chain(names(work.join("run"))).collect();
    all.retain(|entry| entry.file_name() != "latest");
    all.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn deprecated_nested_container_calls_work() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent, parent) = with_parent(work.path(), &[], &json!({})).await;
    let path = [&*parent, "a"];
    let call = |kind| call(agent.port, kind, &path, json!({}));
    assert_eq!(launch(agent.port, &path, "exec sleep 1000", &json!({})).status, 200);
    assert_eq!(call("KILL_NESTED_CONTAINER").status, 200);
    let ended = call("WAIT_NESTED_CONTAINER").json();
    assert_eq!(ended["type"], "WAIT_NESTED_CONTAINER");
    assert_eq!(ended["wait_nested_container"]["exit_status"], 9);
    assert_eq!(call("REMOVE_NESTED_CONTAINER").status, 200);
    assert_eq!(call("WAIT_NESTED_CONTAINER").status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_have_uris_and_volumes() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent, parent) = with_parent(work.path(), &[], &json!({})).await;
    fs::write(sandbox(work.path(), "parent").join("word"), "hello\n").expect("written");
    let up = shared("", "parent");
    assert_eq!(
        run_nested(&agent, &[&parent, "a"], "cat parent/word; echo new > parent/a", &up),
        "hello\n"
    );
    assert!(sandbox(work.path(), "parent").join("a").exists());
    let files = tempfile::tempdir().expect("a temporary directory");
    let file = files.path().join("to fetch");
    fs::write(&file, "fetched\n").expect("written");
    // Passes the task's resources, as the Mesos default executor does.
    let resources = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } }]);
    let command = json!({ "value": "cat to*; exec sleep 1000", "uris": [{ "value": file }] });
    let more = json!({ "command": command, "resources": resources });
    let launched = call(agent.port, "LAUNCH_CONTAINER", &[&parent, "b"], more);
    assert_eq!(launched.status, 200, "{}", launched.text());
    agent.restart();
    master.wait_connected(2).await;
    let path = sandbox(work.path(), "parent").join("containers/b/stdout");
    let read = json!({ "type": "READ_FILE", "read_file": { "path": path, "offset": 0 } });
    poll("what it fetched", || {
        let response = support::http::post(agent.port, "/api/v1", &read).text();
        response.contains("ZmV0Y2hlZAo=").then_some(())
    });
    let mut session = Output::session(agent.port, &[&parent, "b", "s"], "ls", false);
    session.read_to_end();
    assert_eq!(session.stdout, "stderr\nstdout\nto fetch\n");
    assert_eq!(run_nested(&agent, &[&parent, "b", "c"], "cat parent/to*", &up), "fetched\n");
    assert_eq!(call(agent.port, "KILL_CONTAINER", &[&parent, "b"], json!({})).status, 200);
    assert_eq!(wait(agent.port, &[&parent, "b"]), Some(9));
    for own in ["a", "b"] {
        assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&parent, own], json!({})).status, 200);
    }
    poll("removal of all but the parent", || {
        (leftovers(work.path()) == [&*parent, &*parent]).then_some(())
    });
    let links =
        fs::read_dir(sandbox(work.path(), "parent").join("containers")).expect("a directory");
    assert_eq!(links.count(), 0);
    assert_eq!(launch(agent.port, &[&parent, "d"], "exec sleep 1000", &up).status, 200);
    master.kill("parent", None).await;
    master.wait_state("parent", TaskKilled).await;
    poll("cleanup", || {
        fs::read_dir(work.path().join("run")).expect("a directory").next().is_none().then_some(())
    });
}

/// A task can plant symlinks in its sandbox.
#[tokio::test(flavor = "multi_thread")]
async fn symlinks_in_a_sandbox_do_not_redirect_nested_containers() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let outside = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent, parent) = with_parent(work.path(), &[], &json!({})).await;
    let containers = sandbox(work.path(), "parent").join("containers");
    let with_volume = shared("data", "data");
    let rejected = |path: &[&str], container: &Value| {
        let response = launch(agent.port, path, "exec sleep 1000", container);
        assert_eq!(response.status, 400, "{}", response.text());
    };
    assert_eq!(launch(agent.port, &[&parent, "a"], "exec sleep 1000", &json!({})).status, 200);
    for link in [containers.join("a"), containers.clone()] {
        fs::remove_dir_all(&link).expect("removed");
        symlink(outside.path(), &link).expect("a link");
        rejected(&[&parent, "a", "b"], &json!({}));
        rejected(&[&parent, "a", "b"], &with_volume);
    }
    rejected(&[&parent, "c"], &with_volume);
    fs::remove_file(&containers).expect("removed");
    symlink(outside.path(), sandbox(work.path(), "parent").join("data")).expect("a link");
    rejected(&[&parent, "c"], &with_volume);
    assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_have_images() {
    if !can_create_namespaces() {
        return;
    }
    if !Path::new(BUSYBOX).exists() {
        support::skip(format!("requires {BUSYBOX}"));
        return;
    }
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let all =
        "--isolation=cgroups/all,filesystem/linux,namespaces/pid,namespaces/ipc,linux/seccomp";
    for container in [json!({}), image("tiny:1")] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, mut agent, parent) =
            with_parent(work.path(), &[all, &registry], &container).await;
        let mut own = image("tiny:1");
        own["volumes"] = shared("data", "/data")["volumes"].clone();
        let script = "busybox cat word; busybox ls /; echo $MESOS_SANDBOX; echo x > /data/x; \
                      busybox ls /proc/*/exe | busybox wc -l";
        let expected = "hello\nbin\ndata\ndev\netc\nmnt\nproc\nsys\n/mnt/mesos/sandbox\n";
        let alone = run_nested(&agent, &[&parent, "a"], script, &own);
        let count = |text: &str| {
            let count = text.strip_prefix(expected).expect("the image's files").trim();
            count.parse::<u32>().expect("a number")
        };
        assert!(sandbox(work.path(), "parent").join("data/x").exists());
        let mut sharing = own.clone();
        sharing["linux_info"] = json!({ "share_pid_namespace": true });
        let sharing = run_nested(&agent, &[&parent, "b"], script, &sharing);
        assert!(count(&alone) < count(&sharing), "it sees the parent's processes");
        let run = || fs::read_dir(work.path().join("run")).expect("a directory").count();
        poll("removal of all but the parent and sandboxes", || (run() == 1).then_some(()));
        let path = [parent.as_str(), "c"];
        assert_eq!(launch(agent.port, &path, "exec busybox sleep 1000", &own).status, 200);
        agent.restart();
        master.wait_connected(2).await;
        let mut session =
            Output::session(agent.port, &[&parent, "c", "s"], "busybox cat /etc/word", false);
        session.read_to_end();
        assert_eq!(session.stdout, "hello\n", "{}", session.stderr);
        assert_eq!(
            run_nested(&agent, &[&parent, "c", "d"], "busybox cat /etc/word", &own),
            "hello\n"
        );
        master.kill("parent", None).await;
        master.wait_state("parent", TaskKilled).await;
        poll("cleanup", || {
            fs::read_dir(work.path().join("run"))
                .expect("a directory")
                .next()
                .is_none()
                .then_some(())
        });
        let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
        poll("removal of the cgroups", || cgroups().is_empty().then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_share_ipc_by_default() {
    if !can_create_namespaces() || !Path::new(BUSYBOX).exists() {
        return support::skip(format!("requires namespaces and {BUSYBOX}"));
    }
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let flags = ["--isolation=filesystem/linux,namespaces/pid,namespaces/ipc", &registry];
    let with = |container: &Value, linux: Value| {
        let mut container = container.clone();
        container["linux_info"] = linux;
        container
    };
    let (parents, tiny) = (json!({ "ipc_mode": "SHARE_PARENT" }), image("tiny:1"));
    let ours = fs::read_link("/proc/self/ns/ipc").expect("a namespace").display().to_string();
    let file = tempfile::NamedTempFile::new_in("/dev/shm").expect("a temporary file");
    let file = file.path().display();
    let probe = format!("busybox readlink /proc/self/ns/ipc; busybox cat {file}; exit 0");
    let parent_containers =
        [(json!({}), true), (tiny.clone(), true), (with(&tiny, parents.clone()), false)];
    for (container, has_own) in parent_containers {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (_master, agent, parent) = with_parent(work.path(), &flags, &container).await;
        let joined =
            run_nested(&agent, &[&parent, "a"], &format!("echo hi > {file}; {probe}"), &json!({}));
        let on_host = fs::read_to_string(file.to_string()).expect("read") + &ours;
        assert_eq!(on_host == format!("hi\n{ours}"), !has_own);
        assert_eq!(joined.starts_with(&ours), !has_own);
        let children = [
            tiny.clone(),
            with(&shared("data", "data"), parents.clone()),
            with(&tiny, json!({ "ipc_mode": "SHARE_PARENT", "share_pid_namespace": true })),
        ];
        for (number, child) in children.iter().enumerate() {
            assert_eq!(run_nested(&agent, &[&parent, &number.to_string()], &probe, child), joined);
        }
        assert_eq!(
            launch(agent.port, &[&parent, "b"], "exec busybox sleep 1000", &tiny).status,
            200
        );
        assert_eq!(run_nested(&agent, &[&parent, "b", "further"], &probe, &tiny), joined);
        assert_eq!(run_nested(&agent, &[&parent, "b", "joined"], &probe, &json!({})), joined);
        let own = run_nested(
            &agent,
            &[&parent, "c"],
            &probe,
            &with(&tiny, json!({ "ipc_mode": "PRIVATE" })),
        );
        assert!(!own.contains("hi") && !joined.starts_with(&own), "{own}");
        // The parent could redirect the mount point through the shared `/dev/shm`.
        let mut mounts = tiny.clone();
        mounts["volumes"] = shared("data", "/dev/shm/data")["volumes"].clone();
        assert!(!run_nested(&agent, &[&parent, "d"], &probe, &mounts).contains("hi"));
        let rejected = launch(agent.port, &[&parent, "e"], &probe, &with(&mounts, parents.clone()));
        assert!(rejected.text().contains("require a private /dev/shm"), "{}", rejected.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_are_bound_by_the_parent_limits() {
    if !support::cgroups::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=cgroups/all"];
    let (master, agent, parent) = with_parent(work.path(), &flags, &json!({})).await;
    let limits = json!({ "rlimits": [{ "type": "RLMT_NOFILE", "soft": 77, "hard": 77 }] });
    let own = json!({ "rlimit_info": limits });
    assert_eq!(run_nested(&agent, &[&parent, "a"], "ulimit -n", &own), "77\n");
    let hog = "head -c 200000000 /dev/zero | tail";
    assert_eq!(launch(agent.port, &[&parent, "b"], hog, &own).status, 200);
    let status = master.wait_state("parent", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationMemory, "{}", status.message());
}

fn launch_with_limits(agent: &AgentProcess, path: &[&str], script: &str) {
    let launched = call(agent.port, "LAUNCH_CONTAINER", path, with_limits(script));
    assert_eq!(launched.status, 200, "{}", launched.text());
}

/// Returns the resource statistics of a nested container.
fn used(agent: &AgentProcess, own: &str) -> Value {
    let which = json!({ "show_nested": true });
    let all = json!({ "type": "GET_CONTAINERS", "get_containers": which });
    let all = support::http::post(agent.port, "/api/v1", &all).json();
    let all = all["get_containers"]["containers"].as_array().cloned().unwrap_or_default();
    let found = all.into_iter().find(|it| it["container_id"]["value"] == own);
    found.expect("the container is listed")["resource_statistics"].clone()
}

fn all_cgroup_isolators() -> String {
    let mut isolation =
        "--isolation=cgroups/all,cgroups/devices,cgroups/cpuset,cgroups/blkio".to_owned();
    // Few v1 hosts mount a `perf_event` hierarchy.
    if ["perf_event", "cgroup.controllers"]
        .iter()
        .any(|it| Path::new("/sys/fs/cgroup").join(it).exists())
    {
        isolation.push_str(",cgroups/perf_event");
    }
    isolation
}

/// The parent's check keeps running throughout.
#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_can_have_their_own_limits() {
    if !support::cgroups::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let isolation = all_cgroup_isolators();
    let flags = [&isolation, "--cgroups_enable_cfs"];
    let mut agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    let status = work.path().join("status");
    fs::write(&status, "3").expect("written");
    let mut task = task("parent", "exec sleep 1000");
    task.resources = vec![Resource::scalar("cpus", 1.0), Resource::scalar("mem", 256.0)];
    let command = CommandInfo {
        value: Some(format!("exit $(cat {})", status.display())),
        ..CommandInfo::default()
    };
    task.check = Some(CheckInfo {
        r#type: Some(check_info::Type::Command.into()),
        command: Some(check_info::Command { command }),
        interval_seconds: Some(0.05),
        ..CheckInfo::default()
    });
    master.launch(task).await;
    let parent = master.wait_state("parent", TaskRunning).await.container_status;
    let parent = parent.and_then(|status| status.container_id).expect("a container").value;
    let go = work.path().join("go");
    let hog = format!(
        "while [ ! -e {} ]; do sleep 0.01; done; (dd if=/dev/zero of=/dev/null bs=200M count=1); exec sleep 1000",
        go.display()
    );
    launch_with_limits(&agent, &[&parent, "apart"], "exec sleep 1000");
    assert_eq!(launch(agent.port, &[&parent, "shares"], "exec sleep 1000", &json!({})).status, 200);
    launch_with_limits(&agent, &[&parent, "hog"], &hog);
    agent.restart();
    master.wait_connected(2).await;
    let reported = used(&agent, "apart");
    let limit_bytes = 64 << 20;
    assert_eq!(
        (&reported["mem_limit_bytes"], &reported["processes"]),
        (&json!(limit_bytes), &json!(1))
    );
    // v1 reports the parent's limit as the cap.
    assert!([1.1, 2.0].map(Value::from).contains(&reported["cpus_limit"]), "{reported}");
    fs::write(&go, "").expect("written");
    let end = call(agent.port, "WAIT_CONTAINER", &[&parent, "hog"], json!({})).json();
    let end = &end["wait_container"];
    assert_eq!(end["reason"], "REASON_CONTAINER_LIMITATION_MEMORY", "{end}");
    let numbers = "Memory limit exceeded: Requested: 64MB Maximum Used: 64MB";
    assert_eq!((&end["state"], &end["message"]), (&json!("TASK_FAILED"), &json!(numbers)));
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&parent, "hog"], json!({})).status, 200);
    let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
    assert!(!cgroups().iter().any(|group| group.ends_with("hog")), "{:?}", cgroups());
    // The other containers keep running.
    fs::write(&status, "7").expect("written");
    let exit = |status: &TaskStatus| status.check_status.as_ref()?.command.as_ref()?.exit_code;
    let checked = |received: &support::Received| {
        received.statuses("parent").iter().any(|status| exit(status) == Some(7)).then_some(())
    };
    master.wait_for("check of the parent", checked).await;
    for own in ["apart", "shares"] {
        assert_eq!(used(&agent, own)["processes"], 1);
        assert_eq!(
            run_nested(&agent, &[&parent, own, "in-it"], "echo hello", &json!({})),
            "hello\n"
        );
    }
    master.kill("parent", None).await;
    master.wait_state("parent", TaskKilled).await;
    poll("removal of the cgroups", || cgroups().is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_disk_usage_counts_against_the_parent() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let isolation = "--isolation=posix/cpu,posix/mem,disk/du";
    let flags = ["--container_disk_watch_interval=20ms", "--enforce_container_disk_quota"];
    let flags = [&[isolation], &flags[..]].concat();
    let (master, agent, parent) = with_parent(work.path(), &flags, &json!({})).await;
    let fill = "dd if=/dev/zero of=file bs=1M count=16; exec sleep 1000";
    assert_eq!(launch(agent.port, &[&parent, "a"], fill, &shared("", "parent")).status, 200);
    let status = master.wait_state("parent", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationDisk, "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_share_the_parent_network_unless_they_name_one() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, agent) = bridge.connected(work.path()).await;
    let parent = launch_parent(&master, &network(&json!({}))).await;
    let probe = "hostname; hostname -i; echo $MESOS_CONTAINER_IP";
    let mut of_parent = Output::session(agent.port, &[&parent, "s"], probe, false);
    of_parent.read_to_end();
    assert!(of_parent.stdout.contains(&bridge.subnet), "{}", of_parent.stdout);
    assert_eq!(run_nested(&agent, &[&parent, "a"], probe, &shared("", "parent")), of_parent.stdout);
    let own = run_nested(&agent, &[&parent, "b"], probe, &network(&json!({})));
    let [name, address, reported] = own.lines().collect::<Vec<_>>()[..] else { panic!("{own}") };
    assert!(name == "b" && address == reported && address.starts_with(&bridge.subnet), "{own}");
    assert!(!of_parent.stdout.contains(address), "{own}");
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&parent, "b"], json!({})).status, 200);
    assert_eq!(bridge.taken(), 1, "its address is free again");
}

/// The agent emulates the default executor, so its container has a sandbox but no process.
#[tokio::test(flavor = "multi_thread")]
async fn containers_can_be_nested_in_tasks_of_a_group() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch_group("parent", vec![task("t", "echo hello > word; exec sleep 1000")]).await;
    let status = master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("a container");
    let executor = id.parent.as_ref().expect("an executor").value.as_str();
    let path = [executor, &id.value, "a"];
    let script = "while ! cat parent/word; do sleep 0.01; done";
    assert_eq!(run_nested(&agent, &path, script, &shared("", "parent")), "hello\n");
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &path, json!({})).status, 200);
    let tasks = fs::read_dir(sandbox(work.path(), "parent").join("containers"));
    assert_eq!(tasks.expect("sandboxes").count(), 1, "nothing is left of it");
    assert_eq!(launch(agent.port, &path, "exec sleep 1000", &shared("", "parent")).status, 200);
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    poll("cleanup", || {
        fs::read_dir(work.path().join("run")).expect("a directory").next().is_none().then_some(())
    });
}

/// The agent would hand the volume's directory to the container's user.
#[tokio::test(flavor = "multi_thread")]
async fn launch_container_rejects_persistent_volumes() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent) = support::connected(work.path(), &[]).await;
    let disk = json!({
        "name": "disk", "type": "SCALAR", "scalar": { "value": 1 },
        "reservations": [{ "type": "DYNAMIC", "role": "r" }],
        "disk": {
            "persistence": { "id": "v" },
            "volume": { "container_path": "v", "mode": "RW" },
            "source": { "type": "MOUNT", "mount": { "root": "/etc" } },
        },
    });
    for path in [&["alone"][..], &["parent", "nested"]] {
        let launch = json!({ "command": { "value": "true" }, "resources": [disk] });
        let response = call(agent.port, "LAUNCH_CONTAINER", path, launch);
        assert!(response.text().contains("or persistent volumes"), "{}", response.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_status_update_reports_the_network_of_its_nested_container() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, agent) = bridge.connected(work.path()).await;
    master.launch(executor::custom("t", "exec sleep 1000")).await;
    let _stream = executor::connect(&agent, &json!({}));
    let parent = poll("its sandbox", || fs::read_link(sandbox(work.path(), "e")).ok());
    let path = [parent.to_str().expect("text"), "own"];
    let launched = || launch(agent.port, &path, "exec sleep 1000", &network(&json!({}))).status;
    poll("an executor that runs", || (launched() == 200).then_some(()));
    let (mut status, _) = executor::update("t", "TASK_RUNNING");
    status["container_status"] = json!({ "container_id": support::session::container(&path) });
    let update = executor::call("UPDATE", &json!({ "update": { "status": status } }));
    support::http::post(agent.port, "/api/v1/executor", &update);
    let reported = master.wait_state("t", TaskRunning).await.container_status.expect("a container");
    assert!(
        reported.network_infos[0].ip_addresses[0].ip_address().starts_with(&bridge.subnet),
        "{reported:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_standalone_container_can_be_launched_again() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent) = support::connected(work.path(), &[]).await;
    for code in [1, 2] {
        let mut launch = with_limits(&format!("exit {code}"));
        launch["container"].take();
        assert_eq!(call(agent.port, "LAUNCH_CONTAINER", &["daemon"], launch).status, 200);
        assert_eq!(wait(agent.port, &["daemon"]), Some(code << 8));
    }
}
