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
use crate::support::containers::{can_make_namespaces, in_container, sandbox};
use crate::support::networks::{Bridge, can_be_had, network};
use crate::support::session::{Output, call, wait, with_limits};
use crate::support::{AgentProcess, FakeMaster, executor, poll, task};

/// A master, an agent with one task, and that one's container.
async fn with_host(
    work: &Path,
    flags: &[&str],
    container: &Value,
) -> (FakeMaster, AgentProcess, String) {
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_with(&master, work, flags);
    master.wait_connected(1).await;
    let host = launch_host(&master, container).await;
    (master, agent, host)
}

async fn launch_host(master: &FakeMaster, container: &Value) -> String {
    let mut task = task("host", "sleep 1000 || exec busybox sleep 1000");
    task.resources.push(protocol::v1::Resource::scalar("disk", 8.0));
    master.launch(in_container(task, container)).await;
    let status = master.wait_state("host", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id);
    id.expect("a container").value
}

fn launch(port: u16, path: &[&str], script: &str, container: &Value) -> support::http::Answer {
    let mut whole = json!({ "type": "MESOS" });
    for (name, value) in container.as_object().expect("an object") {
        whole[name] = value.clone();
    }
    let more = json!({ "command": { "value": script }, "container": whole });
    call(port, "LAUNCH_NESTED_CONTAINER", path, more)
}

/// Launches one that says something and ends well, and gives back what it said.
fn said(agent: &AgentProcess, path: &[&str], script: &str, container: &Value) -> String {
    let launched = launch(agent.port, path, script, container);
    assert_eq!(launched.status, 200, "{}", launched.text());
    let place = |above: PathBuf, own: &&str| above.join("containers").join(own);
    let own = path.iter().skip(1).fold(sandbox(&agent.work_dir, "host"), place);
    let read = |name: &str| fs::read_to_string(own.join(name)).expect("its output");
    assert_eq!(wait(agent.port, path), Some(0), "{}", read("stderr"));
    read("stdout")
}

fn shared(path: &str, inside: &str) -> Value {
    let path = json!({ "type": "PARENT", "path": path });
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": path });
    json!({ "volumes": [{ "container_path": inside, "mode": "RW", "source": source }] })
}

/// Names of all sandboxes of the host and of what lives in it, and of what else the agent keeps of containers.
fn kept(work: &Path) -> Vec<String> {
    let runs = sandbox(work, "host").parent().map(Path::to_owned).expect("a directory");
    let names = |directory: PathBuf| fs::read_dir(directory).expect("a directory").flatten();
    let mut all: Vec<_> = names(runs).chain(names(work.join("run"))).collect();
    all.retain(|entry| entry.file_name() != "latest");
    all.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_go_by_their_old_names_too() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent, host) = with_host(work.path(), &[], &json!({})).await;
    let path = [&*host, "a"];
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
async fn containers_in_others_have_files_and_volumes() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent, host) = with_host(work.path(), &[], &json!({})).await;
    fs::write(sandbox(work.path(), "host").join("word"), "hello\n").expect("written");
    let up = shared("", "host");
    assert_eq!(said(&agent, &[&host, "a"], "cat host/word; echo new > host/a", &up), "hello\n");
    assert!(sandbox(work.path(), "host").join("a").exists());
    let files = tempfile::tempdir().expect("a temporary directory");
    let file = files.path().join("to fetch");
    fs::write(&file, "fetched\n").expect("written");
    // as Mesos's default executor does, with the resources of the task
    let resources = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } }]);
    let command = json!({ "value": "cat to*; exec sleep 1000", "uris": [{ "value": file }] });
    let more = json!({ "command": command, "resources": resources });
    let launched = call(agent.port, "LAUNCH_CONTAINER", &[&host, "b"], more);
    assert_eq!(launched.status, 200, "{}", launched.text());
    agent.restart();
    master.wait_connected(2).await;
    let path = sandbox(work.path(), "host").join("containers/b/stdout");
    let read = json!({ "type": "READ_FILE", "read_file": { "path": path, "offset": 0 } });
    poll("what it fetched", || {
        let answer = support::http::post(agent.port, "/api/v1", &read).text();
        answer.contains("ZmV0Y2hlZAo=").then_some(())
    });
    let mut session = Output::session(agent.port, &[&host, "b", "s"], "ls", false);
    session.read_to_end();
    assert_eq!(session.stdout, "stderr\nstdout\nto fetch\n");
    assert_eq!(said(&agent, &[&host, "b", "c"], "cat host/to*", &up), "fetched\n");
    assert_eq!(call(agent.port, "KILL_CONTAINER", &[&host, "b"], json!({})).status, 200);
    assert_eq!(wait(agent.port, &[&host, "b"]), Some(9));
    for own in ["a", "b"] {
        assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&host, own], json!({})).status, 200);
    }
    poll("the end of all but the host", || (kept(work.path()) == [&*host, &*host]).then_some(()));
    let links = fs::read_dir(sandbox(work.path(), "host").join("containers")).expect("a directory");
    assert_eq!(links.count(), 0);
    assert_eq!(launch(agent.port, &[&host, "d"], "exec sleep 1000", &up).status, 200);
    master.kill("host", None).await;
    master.wait_state("host", TaskKilled).await;
    poll("the end of all", || {
        fs::read_dir(work.path().join("run")).expect("a directory").next().is_none().then_some(())
    });
}

/// Whoever lives in a sandbox may put links there.
#[tokio::test(flavor = "multi_thread")]
async fn links_in_a_sandbox_lead_no_container_elsewhere() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let outside = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent, host) = with_host(work.path(), &[], &json!({})).await;
    let containers = sandbox(work.path(), "host").join("containers");
    let with_volume = shared("data", "data");
    let refused = |path: &[&str], container: &Value| {
        let answer = launch(agent.port, path, "exec sleep 1000", container);
        assert_eq!(answer.status, 400, "{}", answer.text());
    };
    assert_eq!(launch(agent.port, &[&host, "a"], "exec sleep 1000", &json!({})).status, 200);
    for link in [containers.join("a"), containers.clone()] {
        fs::remove_dir_all(&link).expect("removed");
        symlink(outside.path(), &link).expect("a link");
        refused(&[&host, "a", "b"], &json!({}));
        refused(&[&host, "a", "b"], &with_volume);
    }
    refused(&[&host, "c"], &with_volume);
    fs::remove_file(&containers).expect("removed");
    symlink(outside.path(), sandbox(work.path(), "host").join("data")).expect("a link");
    refused(&[&host, "c"], &with_volume);
    assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_in_others_have_images() {
    if !can_make_namespaces() {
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
        let (master, mut agent, host) = with_host(work.path(), &[all, &registry], &container).await;
        let mut own = image("tiny:1");
        own["volumes"] = shared("data", "/data")["volumes"].clone();
        let script = "busybox cat word; busybox ls /; echo $MESOS_SANDBOX; echo x > /data/x; \
                      busybox ls /proc/*/exe | busybox wc -l";
        let expected = "hello\nbin\ndata\ndev\netc\nmnt\nproc\nsys\n/mnt/mesos/sandbox\n";
        let alone = said(&agent, &[&host, "a"], script, &own);
        let count = |said: &str| {
            let count = said.strip_prefix(expected).expect("the image's files").trim();
            count.parse::<u32>().expect("a number")
        };
        assert!(sandbox(work.path(), "host").join("data/x").exists());
        let mut sharing = own.clone();
        sharing["linux_info"] = json!({ "share_pid_namespace": true });
        let sharing = said(&agent, &[&host, "b"], script, &sharing);
        assert!(count(&alone) < count(&sharing), "it sees its host's processes");
        let run = || fs::read_dir(work.path().join("run")).expect("a directory").count();
        poll("the end of all but the host and sandboxes", || (run() == 1).then_some(()));
        let path = [host.as_str(), "c"];
        assert_eq!(launch(agent.port, &path, "exec busybox sleep 1000", &own).status, 200);
        agent.restart();
        master.wait_connected(2).await;
        let mut session =
            Output::session(agent.port, &[&host, "c", "s"], "busybox cat /etc/word", false);
        session.read_to_end();
        assert_eq!(session.stdout, "hello\n", "{}", session.stderr);
        assert_eq!(said(&agent, &[&host, "c", "d"], "busybox cat /etc/word", &own), "hello\n");
        master.kill("host", None).await;
        master.wait_state("host", TaskKilled).await;
        poll("the end of all", || {
            fs::read_dir(work.path().join("run"))
                .expect("a directory")
                .next()
                .is_none()
                .then_some(())
        });
        let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
        poll("the end of the cgroups", || cgroups().is_empty().then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_in_others_share_memory_and_queues_unless_they_want_their_own() {
    if !can_make_namespaces() || !Path::new(BUSYBOX).exists() {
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
    let look = format!("busybox readlink /proc/self/ns/ipc; busybox cat {file}; exit 0");
    let hosts = [(json!({}), true), (tiny.clone(), true), (with(&tiny, parents.clone()), false)];
    for (container, has_own) in hosts {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (_master, agent, host) = with_host(work.path(), &flags, &container).await;
        let joined = said(&agent, &[&host, "a"], &format!("echo hi > {file}; {look}"), &json!({}));
        let on_machine = fs::read_to_string(file.to_string()).expect("read") + &ours;
        assert_eq!(on_machine == format!("hi\n{ours}"), !has_own);
        assert_eq!(joined.starts_with(&ours), !has_own);
        let guests = [
            tiny.clone(),
            with(&shared("data", "data"), parents.clone()),
            with(&tiny, json!({ "ipc_mode": "SHARE_PARENT", "share_pid_namespace": true })),
        ];
        for (number, guest) in guests.iter().enumerate() {
            assert_eq!(said(&agent, &[&host, &number.to_string()], &look, guest), joined);
        }
        assert_eq!(launch(agent.port, &[&host, "b"], "exec busybox sleep 1000", &tiny).status, 200);
        assert_eq!(said(&agent, &[&host, "b", "further"], &look, &tiny), joined);
        assert_eq!(said(&agent, &[&host, "b", "joined"], &look, &json!({})), joined);
        let own =
            said(&agent, &[&host, "c"], &look, &with(&tiny, json!({ "ipc_mode": "PRIVATE" })));
        assert!(!own.contains("hi") && !joined.starts_with(&own), "{own}");
        // Its host could lead the volume elsewhere.
        let mut mounts = tiny.clone();
        mounts["volumes"] = shared("data", "/dev/shm/data")["volumes"].clone();
        assert!(!said(&agent, &[&host, "d"], &look, &mounts).contains("hi"));
        let refused = launch(agent.port, &[&host, "e"], &look, &with(&mounts, parents.clone()));
        assert!(refused.text().contains("require a private /dev/shm"), "{}", refused.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_in_others_keep_to_the_limits_of_those() {
    if !support::cgroups::can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=cgroups/all"];
    let (master, agent, host) = with_host(work.path(), &flags, &json!({})).await;
    let limits = json!({ "rlimits": [{ "type": "RLMT_NOFILE", "soft": 77, "hard": 77 }] });
    let own = json!({ "rlimit_info": limits });
    assert_eq!(said(&agent, &[&host, "a"], "ulimit -n", &own), "77\n");
    let hog = "head -c 200000000 /dev/zero | tail";
    assert_eq!(launch(agent.port, &[&host, "b"], hog, &own).status, 200);
    let status = master.wait_state("host", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationMemory, "{}", status.message());
}

fn launch_apart(agent: &AgentProcess, path: &[&str], script: &str) {
    let launched = call(agent.port, "LAUNCH_CONTAINER", path, with_limits(script));
    assert_eq!(launched.status, 200, "{}", launched.text());
}

/// What the agent says of the use of a container in another one.
fn used(agent: &AgentProcess, own: &str) -> Value {
    let which = json!({ "show_nested": true });
    let all = json!({ "type": "GET_CONTAINERS", "get_containers": which });
    let all = support::http::post(agent.port, "/api/v1", &all).json();
    let all = all["get_containers"]["containers"].as_array().cloned().unwrap_or_default();
    let found = all.into_iter().find(|it| it["container_id"]["value"] == own);
    found.expect("the container is listed")["resource_statistics"].clone()
}

/// semantics 281. A check of the host goes on in there, whatever else is.
#[tokio::test(flavor = "multi_thread")]
async fn containers_in_others_may_have_limits_of_their_own() {
    if !support::cgroups::can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut isolation =
        "--isolation=cgroups/all,cgroups/devices,cgroups/cpuset,cgroups/blkio".to_owned();
    // Few machines with v1 have a hierarchy for it.
    if ["perf_event", "cgroup.controllers"]
        .iter()
        .any(|it| Path::new("/sys/fs/cgroup").join(it).exists())
    {
        isolation.push_str(",cgroups/perf_event");
    }
    let flags = [&isolation, "--cgroups_enable_cfs"];
    let mut agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    let status = work.path().join("status");
    fs::write(&status, "3").expect("written");
    let mut task = task("host", "exec sleep 1000");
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
    let host = master.wait_state("host", TaskRunning).await.container_status;
    let host = host.and_then(|status| status.container_id).expect("a container").value;
    let go = work.path().join("go");
    let hog = format!(
        "while [ ! -e {} ]; do sleep 0.01; done; (dd if=/dev/zero of=/dev/null bs=200M count=1); exec sleep 1000",
        go.display()
    );
    launch_apart(&agent, &[&host, "apart"], "exec sleep 1000");
    assert_eq!(launch(agent.port, &[&host, "shares"], "exec sleep 1000", &json!({})).status, 200);
    launch_apart(&agent, &[&host, "hog"], &hog);
    agent.restart();
    master.wait_connected(2).await;
    let told = used(&agent, "apart");
    let limit_bytes = 64 << 20;
    assert_eq!((&told["mem_limit_bytes"], &told["processes"]), (&json!(limit_bytes), &json!(1)));
    // v1 says that it has no more than its host.
    assert!([1.1, 2.0].map(Value::from).contains(&told["cpus_limit"]), "{told}");
    fs::write(&go, "").expect("written");
    let end = call(agent.port, "WAIT_CONTAINER", &[&host, "hog"], json!({})).json();
    let end = &end["wait_container"];
    assert_eq!(end["reason"], "REASON_CONTAINER_LIMITATION_MEMORY", "{end}");
    let numbers = "Memory limit exceeded: Requested: 64MB Maximum Used: 64MB";
    assert_eq!((&end["state"], &end["message"]), (&json!("TASK_FAILED"), &json!(numbers)));
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&host, "hog"], json!({})).status, 200);
    let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
    assert!(!cgroups().iter().any(|group| group.ends_with("hog")), "{:?}", cgroups());
    // All others go on.
    fs::write(&status, "7").expect("written");
    let exit = |status: &TaskStatus| status.check_status.as_ref()?.command.as_ref()?.exit_code;
    let checked = |heard: &support::Heard| {
        heard.statuses("host").iter().any(|status| exit(status) == Some(7)).then_some(())
    };
    master.wait_for("check of the host", checked).await;
    for own in ["apart", "shares"] {
        assert_eq!(used(&agent, own)["processes"], 1);
        assert_eq!(said(&agent, &[&host, own, "in-it"], "echo hello", &json!({})), "hello\n");
    }
    master.kill("host", None).await;
    master.wait_state("host", TaskKilled).await;
    poll("the end of the cgroups", || cgroups().is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_containers_in_others_write_counts_for_those() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let isolation = "--isolation=posix/cpu,posix/mem,disk/du";
    let flags = ["--container_disk_watch_interval=20ms", "--enforce_container_disk_quota"];
    let flags = [&[isolation], &flags[..]].concat();
    let (master, agent, host) = with_host(work.path(), &flags, &json!({})).await;
    let fill = "dd if=/dev/zero of=file bs=1M count=16; exec sleep 1000";
    assert_eq!(launch(agent.port, &[&host, "a"], fill, &shared("", "host")).status, 200);
    let status = master.wait_state("host", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationDisk, "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_in_others_have_the_network_of_those_or_name_their_own() {
    if !can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, agent) = bridge.connected(work.path()).await;
    let host = launch_host(&master, &network(&json!({}))).await;
    let look = "hostname; hostname -i; echo $MESOS_CONTAINER_IP";
    let mut of_host = Output::session(agent.port, &[&host, "s"], look, false);
    of_host.read_to_end();
    assert!(of_host.stdout.contains(&bridge.subnet), "{}", of_host.stdout);
    assert_eq!(said(&agent, &[&host, "a"], look, &shared("", "host")), of_host.stdout);
    let own = said(&agent, &[&host, "b"], look, &network(&json!({})));
    let [name, address, told] = own.lines().collect::<Vec<_>>()[..] else { panic!("{own}") };
    assert!(name == "b" && address == told && address.starts_with(&bridge.subnet), "{own}");
    assert!(!of_host.stdout.contains(address), "{own}");
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &[&host, "b"], json!({})).status, 200);
    assert_eq!(bridge.taken(), 1, "its address is free again");
}

/// The agent plays their executor: there is no process between theirs and its sandbox.
#[tokio::test(flavor = "multi_thread")]
async fn containers_live_in_tasks_of_groups() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch_group("host", vec![task("t", "echo hello > word; exec sleep 1000")]).await;
    let status = master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("a container");
    let executor = id.parent.as_ref().expect("an executor").value.as_str();
    let path = [executor, &id.value, "a"];
    let script = "while ! cat host/word; do sleep 0.01; done";
    assert_eq!(said(&agent, &path, script, &shared("", "host")), "hello\n");
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &path, json!({})).status, 200);
    let tasks = fs::read_dir(sandbox(work.path(), "host").join("containers"));
    assert_eq!(tasks.expect("sandboxes").count(), 1, "nothing is left of it");
    assert_eq!(launch(agent.port, &path, "exec sleep 1000", &shared("", "host")).status, 200);
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    poll("the end of all", || {
        fs::read_dir(work.path().join("run")).expect("a directory").next().is_none().then_some(())
    });
}

/// With a volume comes its directory, which the agent gives to the container's user.
#[tokio::test(flavor = "multi_thread")]
async fn clients_have_no_volumes_made_of_what_they_name() {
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
    for path in [&["alone"][..], &["host", "guest"]] {
        let launch = json!({ "command": { "value": "true" }, "resources": [disk] });
        let answer = call(agent.port, "LAUNCH_CONTAINER", path, launch);
        assert!(answer.text().contains("or persistent volumes"), "{}", answer.text());
    }
}

/// semantics 199
#[tokio::test(flavor = "multi_thread")]
async fn a_task_in_a_container_of_its_executors_is_told_to_be_where_that_is() {
    if !can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, agent) = bridge.connected(work.path()).await;
    master.launch(executor::custom("t", "exec sleep 1000")).await;
    let _stream = executor::connect(&agent, &json!({}));
    let host = poll("its sandbox", || fs::read_link(sandbox(work.path(), "e")).ok());
    let path = [host.to_str().expect("text"), "own"];
    let launched = || launch(agent.port, &path, "exec sleep 1000", &network(&json!({}))).status;
    poll("an executor that runs", || (launched() == 200).then_some(()));
    let (mut status, _) = executor::update("t", "TASK_RUNNING");
    status["container_status"] = json!({ "container_id": support::session::container(&path) });
    let update = executor::call("UPDATE", &json!({ "update": { "status": status } }));
    support::http::post(agent.port, "/api/v1/executor", &update);
    let told = master.wait_state("t", TaskRunning).await.container_status.expect("a container");
    assert!(
        told.network_infos[0].ip_addresses[0].ip_address().starts_with(&bridge.subnet),
        "{told:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_container_that_has_ended_is_launched_again() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent) = support::connected(work.path(), &[]).await;
    for code in [1, 2] {
        let mut launch = with_limits(&format!("exit {code}"));
        launch["container"].take();
        assert_eq!(call(agent.port, "LAUNCH_CONTAINER", &["daemon"], launch).status, 200);
        assert_eq!(wait(agent.port, &["daemon"]), Some(code << 8));
    }
}
