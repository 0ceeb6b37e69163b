//! Tests of nested containers, sessions and terminals.

use std::fs;
use std::path::Path;
use std::time::Duration;

use protocol::v1::TaskState::{TaskFinished, TaskKilled, TaskRunning};
use rand::{RngExt, SeedableRng};
use serde_json::json;

use crate::support;
use crate::support::containers::can_create_namespaces;
use crate::support::session::{Input, Output, call, try_call, wait, with_limits};
use crate::support::{FakeMaster, connected, poll, task};

/// Launches a task and returns its container id.
async fn running(master: &FakeMaster, id: &str, script: &str) -> String {
    master.launch(task(id, script)).await;
    let status = master.wait_state(id, TaskRunning).await;
    status.container_status.and_then(|status| status.container_id).expect("a container").value
}

fn is_alive(pid: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
    stat.rsplit(')').next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with(" Z"))
}

/// Lists the containers that have a runtime directory.
fn runtime_directories(work: &Path) -> Vec<String> {
    let entries = fs::read_dir(work.join("run")).expect("a directory");
    entries
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_runs_in_the_task_container_and_reports_its_exit() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "echo hello > here; exec sleep 1000").await;
    poll("the task's file", || {
        let mut session = Output::session(agent.port, &[&parent, "a"], "cat here; exit 3", false);
        session.read_to_end();
        (session.stdout == "hello\n").then_some(()).or_else(|| {
            // A terminated session keeps its name until it is removed.
            call(agent.port, "REMOVE_CONTAINER", &[&parent, "a"], json!({}));
            None
        })
    });
    assert_eq!(wait(agent.port, &[&parent, "a"]), Some(3 << 8));
    let script = "echo $MESOS_TASK_ID; echo wrong >&2; kill -9 $$";
    let mut session = Output::session(agent.port, &[&parent, "b"], script, false);
    session.read_to_end();
    assert_eq!((session.stdout.as_str(), session.stderr.as_str()), ("t\n", "wrong\n"));
    assert_eq!(wait(agent.port, &[&parent, "b"]), Some(9));
    assert_eq!(Output::session(agent.port, &["no-such", "a"], "true", false).status, 404);
    assert_eq!(Output::session(agent.port, &[&parent, "b"], "true", false).status, 202, "in use");
    assert_eq!(Output::session(agent.port, &[&parent, "c"], "\0", false).status, 400);
    let mut session = Output::session(agent.port, &[&parent, "d"], "cat here", false);
    session.read_to_end();
    assert_eq!(session.stdout, "hello\n", "failed launches have no effect");
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    poll("cleanup", || runtime_directories(work.path()).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_terminates_with_its_connection_or_the_agent() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "exec sleep 1000").await;
    let script = "trap '' TERM HUP; echo $$.; while :; do sleep 1; done";
    let mut session = Output::session(agent.port, &[&parent, "a"], script, false);
    session.expect(".\n");
    let pid = session.stdout.replace('.', "");
    assert!(is_alive(&pid));
    let inside = json!({ "command": { "value": "true" } });
    let inside = call(agent.port, "LAUNCH_CONTAINER", &[&parent, "a", "b"], inside);
    assert_eq!(inside.status, 400, "it would work where the task's own containers do");
    drop(session);
    poll("removal of the session", || (!is_alive(&pid)).then_some(()));
    let mut session = Output::session(agent.port, &[&parent, "b"], script, false);
    session.expect(".\n");
    let pid = session.stdout.replace('.', "");
    agent.restart();
    poll("removal of the session", || (!is_alive(&pid)).then_some(()));
    master.wait_connected(2).await;
    let mut session = Output::session(agent.port, &[&parent, "c"], "echo again", false);
    session.read_to_end();
    assert_eq!(session.stdout, "again\n");
}

/// Covers each kind of isolation and of parent container.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_has_the_isolation_of_its_task() {
    if !can_create_namespaces() {
        return;
    }
    let all = "filesystem/linux,namespaces/pid,namespaces/ipc,linux/seccomp,linux/capabilities";
    for isolation in ["posix/cpu,posix/mem", "cgroups/all", all] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, agent) = connected(work.path(), &[&format!("--isolation={isolation}")]).await;
        let probe = "cd /proc/self; readlink ns/pid ns/mnt ns/ipc ns/uts ns/net; cat limits; \
                    grep -E 'Uid|Groups|Cap|Seccomp|NoNew' status; grep -E 'memory|cpu' cgroup";
        let script = format!("({probe}) > seen; mv seen is; exec sleep 1000");
        master.launch(task("alone", &script)).await;
        master.launch_group("pod", vec![task("one", &script), task("other", &script)]).await;
        for id in ["alone", "one"] {
            let status = master.wait_state(id, TaskRunning).await;
            let id = status.container_status.and_then(|status| status.container_id);
            let id = id.expect("a container");
            let mut path: Vec<&str> =
                id.parent.iter().map(|parent| parent.value.as_str()).collect();
            path.extend([id.value.as_str(), "a"]);
            let script = format!(
                "while [ ! -e is ]; do sleep 0.01; done; cat is; echo ==; cd $MESOS_SANDBOX; {probe}"
            );
            let mut session = Output::session(agent.port, &path, &script, false);
            session.read_to_end();
            let (of_task, of_session) = session.stdout.split_once("==\n").expect("both");
            assert!(!of_task.is_empty(), "{}", session.stderr);
            assert_eq!(of_task, of_session, "{isolation}");
            *path.last_mut().expect("a name") = "b";
            let mut session = Output::session(agent.port, &path, "tty; echo hello > $(tty)", true);
            session.read_to_end();
            assert!(session.stdout.starts_with("/dev/pts/"), "{}", session.stdout);
            assert!(session.stdout.ends_with("hello\r\n"), "{}", session.stdout);
        }
        for id in ["alone", "one"] {
            master.kill(id, None).await;
            master.wait_state(id, TaskKilled).await;
        }
        poll("cleanup", || runtime_directories(work.path()).is_empty().then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn attached_input_reaches_the_process() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "exec sleep 1000").await;
    let path = [parent.as_str(), "a"];
    let mut session = Output::session(agent.port, &path, "sort; echo end", false);
    let mut input = Input::open(agent.port, &path);
    let many: Vec<String> = (0..50_000).map(|number| format!("{number:06}")).collect();
    for lines in many.rchunks(5_000) {
        input.write(&format!("{}\n", lines.join("\n")));
    }
    input.write("");
    session.read_to_end();
    assert_eq!(session.stdout, format!("{}\nend\n", many.join("\n")));
    assert_eq!(input.finish().0, 200);
    let mut session = Output::session(agent.port, &[&parent, "b"], "cat", false);
    let mut garbage = Input::open(agent.port, &[&parent, "b"]);
    garbage.send(b"7\n{\"a\": 1");
    assert_eq!(garbage.finish().0, 400);
    let mut garbage = Input::open(agent.port, &[&parent, "b"]);
    garbage.send(b"no length\n");
    assert_eq!(garbage.finish().0, 400);
    assert_eq!(Input::open(agent.port, &["no-such"]).finish().0, 404);
    let mut input = Input::open(agent.port, &[&parent, "b"]);
    input.write("still here");
    session.expect("still here");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_supports_resize_interrupt_and_eof() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "exec sleep 1000").await;
    let path = [parent.as_str(), "a"];
    let mut session = Output::session(agent.port, &path, "stty size; tty; exec sh -i", true);
    session.expect("30 100\r\n/dev/pts/");
    let mut input = Input::open(agent.port, &path);
    input.resize(31, 101);
    input.write("stty size\n");
    session.expect("31 101\r\n");
    // Ctrl-C interrupts the foreground command, not the shell.
    input.write("trap 'echo inter''rupted' INT; sh -c 'echo sta\"\"rted; exec sleep 1000'\n");
    session.expect("started");
    input.write("\u{3}");
    session.expect("interrupted");
    input.write("echo after$((1 + 1))\n");
    session.expect("after2");
    input.write("exit 5\n");
    session.read_to_end();
    assert_eq!(wait(agent.port, &path), Some(5 << 8));
    let mut session = Output::session(agent.port, &[&parent, "b"], "cat; echo over", true);
    let mut input = Input::open(agent.port, &[&parent, "b"]);
    input.write("");
    session.expect("over");
    let mut session = Output::session(agent.port, &[&parent, "c"], "cat; echo over", true);
    let mut input = Input::open(agent.port, &[&parent, "c"]);
    input.write("half a line");
    input.write("");
    session.expect("over");
}

/// A client that does not read misses output and does not block the task.
#[tokio::test(flavor = "multi_thread")]
async fn a_task_terminal_is_shared_and_slow_clients_do_not_block_it() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let flooded = work.path().join("over");
    let flood =
        format!("[ $line != flood ] || {{ yes | head -c 20000000; touch {}; }}", flooded.display());
    let script = format!("while read line; do echo \"<$line>\"; {flood}; done; exit 4");
    let mut with_terminal = task("t", &script);
    with_terminal.container = Some(protocol::v1::ContainerInfo {
        r#type: protocol::v1::container_info::Type::Mesos.into(),
        tty_info: Some(protocol::v1::TtyInfo::default()),
        ..Default::default()
    });
    master.launch(with_terminal).await;
    let status = master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("a container");
    let stalled = Output::attach(agent.port, &[&id.value]);
    assert_eq!(stalled.status, 200);
    let mut reader = Output::attach(agent.port, &[&id.value]);
    let mut input = Input::open(agent.port, &[&id.value]);
    input.write("one\n");
    reader.expect("<one>");
    drop(reader);
    input.write("flood\n");
    poll("removal of the flood", || flooded.exists().then_some(()));
    agent.restart();
    master.wait_connected(2).await;
    let mut reader = Output::attach(agent.port, &[&id.value]);
    let mut input = Input::open(agent.port, &[&id.value]);
    input.write("two\n");
    reader.expect("<two>");
    input.write("");
    let status = master.wait_state("t", protocol::v1::TaskState::TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 4");
    drop(stalled);
    let plain = running(&master, "plain", "exec sleep 1000").await;
    assert_eq!(Output::attach(agent.port, &[&plain]).status, 400, "no terminal");
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_have_their_own_lifecycle() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "exec sleep 1000").await;
    let go = work.path().join("go");
    let script = format!(
        "echo $MESOS_SANDBOX; while [ ! -e {} ]; do sleep 0.01; done; exit 7",
        go.display()
    );
    let launch = |port, path: &[&str], script: &str| {
        call(port, "LAUNCH_CONTAINER", path, json!({ "command": { "value": script } })).status
    };
    assert_eq!(launch(agent.port, &[&parent, "a"], &script), 200);
    assert_eq!(launch(agent.port, &[&parent, "a"], &script), 202);
    assert_eq!(launch(agent.port, &[&parent, "a", "b"], "exec sleep 1000"), 200);
    assert_eq!(launch(agent.port, &[&parent, "bad"], "exec /no/such/program"), 200);
    let missing = json!({ "command": { "shell": false, "value": "/no/such/program" } });
    let missing = call(agent.port, "LAUNCH_CONTAINER", &[&parent, "missing"], missing);
    assert_eq!(missing.status, 400, "{}", missing.text());
    assert!(missing.text().contains("/no/such/program"), "{}", missing.text());
    let remove = |port, path: &[&str]| call(port, "REMOVE_CONTAINER", path, json!({})).status;
    assert_eq!(remove(agent.port, &[&parent, "a"]), 500, "it runs");
    // The container exits while the agent is down.
    agent.kill();
    fs::write(&go, "").expect("written");
    agent.restart();
    master.wait_connected(2).await;
    assert_eq!(wait(agent.port, &[&parent, "a"]), Some(7 << 8));
    // Its nested containers terminate with it.
    poll("removal of b", || {
        let b = call(agent.port, "KILL_CONTAINER", &[&parent, "a", "b"], json!({}));
        (b.status == 404).then_some(())
    });
    let sandbox =
        fs::read_dir(work.path().join("slaves/cluster-S0/frameworks/F-0001/executors/t/runs"));
    let sandbox =
        sandbox.expect("sandboxes").flatten().find(|it| it.file_name() == parent.as_str());
    let sandbox = sandbox.expect("the task's").path().join("containers/a");
    let written = fs::read_to_string(sandbox.join("stdout")).expect("its output");
    assert_eq!(written.trim_end(), sandbox.canonicalize().expect("a path").to_string_lossy());
    assert_eq!(remove(agent.port, &[&parent, "a"]), 200);
    assert_eq!(remove(agent.port, &[&parent, "a"]), 200, "removal is idempotent");
    assert_eq!(remove(agent.port, &["no-such", "a"]), 404);
    assert!(!sandbox.exists());
    for (kind, expected) in [
        ("WAIT_CONTAINER", format!("Container {parent}.a cannot be found")),
        (
            "KILL_CONTAINER",
            format!("Container '{parent}.a' cannot be found (or is already killed)"),
        ),
    ] {
        let unknown = call(agent.port, kind, &[&parent, "a"], json!({}));
        assert_eq!((unknown.status, unknown.text()), (404, expected));
    }
    assert_eq!(launch(agent.port, &[&parent, "a"], "exec sleep 1000"), 200, "its name is free");
    let kill = call(agent.port, "KILL_CONTAINER", &[&parent, "a"], json!({ "signal": 15 }));
    assert_eq!(kill.status, 200);
    assert_eq!(wait(agent.port, &[&parent, "a"]), Some(15));
    assert_eq!(launch(agent.port, &[&parent, "c"], "exec sleep 1000"), 200);
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    poll("cleanup", || runtime_directories(work.path()).is_empty().then_some(()));
}

/// A client that got no response retries the launch and ends up with exactly one container.
#[tokio::test(flavor = "multi_thread")]
async fn an_agent_crash_during_nested_launches_loses_no_container() {
    if !nix::unistd::geteuid().is_root() {
        return support::skip("requires root");
    }
    let seed: u64 = rand::rng().random();
    #[expect(clippy::print_stdout, reason = "shown when the test fails")]
    {
        println!("seed {seed}");
    }
    let mut random = rand::rngs::StdRng::seed_from_u64(seed);
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let parent = running(&master, "t", "exec sleep 1000").await;
    let launch = |port, path: &[&str], number: i64| {
        let mut more = with_limits(&format!("exit {number}"));
        let container = &mut more["container"];
        container["linux_info"]["share_cgroups"] = json!(number % 3 != 0);
        // Every second container has a volume, and some have limits.
        if number % 2 == 0 {
            container["volumes"] = json!([{ "container_path": "up", "mode": "RW", "source": {
                "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "" } } }]);
        }
        try_call(port, "LAUNCH_CONTAINER", path, more)
    };
    for round in 2..14 {
        let launching = [0, 1, 2, 3, 4, 5, 6, 7].map(|number: i64| {
            let (port, parent, own) = (agent.port, parent.clone(), format!("{round}-{number}"));
            std::thread::spawn(move || {
                let response = launch(port, &[&parent, &own], number);
                (own, number, response)
            })
        });
        std::thread::sleep(Duration::from_millis(random.random_range(0..80)));
        agent.restart();
        agent.wait_serving();
        let mut ended = Vec::new();
        for launched in launching {
            let (own, number, response) = launched.join().expect("an end");
            let path = [parent.as_str(), &own];
            if response != Some(200) {
                let again = launch(agent.port, &path, number);
                assert!(matches!(again, Some(200 | 202)), "{own}: {again:?}");
            }
            let end = call(agent.port, "WAIT_CONTAINER", &path, json!({}));
            assert_eq!(end.json()["wait_container"]["exit_status"].as_i64(), Some(number << 8));
            ended.push(own);
        }
        master.wait_connected(round).await;
        poll("cleanup", || (runtime_directories(work.path()) == [parent.clone()]).then_some(()));
        let cgroups = support::cgroups::of_containers(&agent.cgroups_root);
        let is_parent = |path: &std::path::PathBuf| path.ends_with(&parent);
        assert!(cgroups.iter().all(is_parent), "{cgroups:?}");
        for own in ended {
            let removed = call(agent.port, "REMOVE_CONTAINER", &[&parent, &own], json!({}));
            assert_eq!(removed.status, 200);
        }
        let runs = work.path().join("slaves/cluster-S0/frameworks/F-0001/executors/t/runs");
        let left = fs::read_dir(runs.join(&parent).join("containers")).into_iter().flatten();
        assert_eq!(left.count(), 0, "no sandbox is left");
        assert_eq!(fs::read_dir(runs).expect("sandboxes").count(), 2, "the parent's, and a link");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_containers_belong_to_no_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let resources = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } },
        { "name": "mem", "type": "SCALAR", "scalar": { "value": 64 } }]);
    let more =
        json!({ "command": { "value": "echo alone; exec sleep 1000" }, "resources": resources });
    let launched = call(agent.port, "LAUNCH_CONTAINER", &["redis"], more);
    assert_eq!(launched.status, 200, "{}", launched.text());
    agent.restart();
    master.wait_connected(2).await;
    let listed = |show: bool| {
        let options = json!({ "show_standalone": show });
        let call = json!({ "type": "GET_CONTAINERS", "get_containers": options });
        support::http::post(agent.port, "/api/v1", &call).text()
    };
    assert!(listed(true).contains("redis") && !listed(false).contains("redis"));
    let log = work.path().join("containers/redis/stdout");
    assert_eq!(fs::read_to_string(&log).expect("its output"), "alone\n");
    let mut session = Output::session(agent.port, &["redis", "a"], "echo in $PWD", false);
    session.read_to_end();
    assert!(session.stdout.ends_with("containers/redis\n"), "{}", session.stdout);
    assert_eq!(call(agent.port, "KILL_CONTAINER", &["redis"], json!({})).status, 200);
    assert_eq!(wait(agent.port, &["redis"]), Some(9));
    let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
    let is_clean = || runtime_directories(work.path()).is_empty() && cgroups().is_empty();
    poll("removal of all but its sandbox", || is_clean().then_some(()));
    agent.restart();
    master.wait_connected(3).await;
    assert_eq!((wait(agent.port, &["redis"]), log.exists()), (Some(9), true));
    assert_eq!(call(agent.port, "REMOVE_CONTAINER", &["redis"], json!({})).status, 200);
    assert!(!log.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_launches_that_race_with_the_task_exit_leak_nothing() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    for number in 0..20 {
        let id = format!("t{number}");
        let parent = running(&master, &id, &format!("exec sleep 0.0{number:02}")).await;
        let sessions = ["a", "b", "c"].map(|own| {
            let (port, parent) = (agent.port, parent.clone());
            std::thread::spawn(move || {
                let mut it = Output::session(port, &[&parent, own], "exec sleep 1000", false);
                if it.status == 200 {
                    it.read_to_end();
                }
            })
        });
        for own in ["d", "e", "f"] {
            let launched = call(
                agent.port,
                "LAUNCH_CONTAINER",
                &[&parent, own],
                with_limits("exec sleep 1000"),
            );
            assert!([200, 400, 404].contains(&launched.status), "{}", launched.text());
        }
        for session in sessions {
            session.join().expect("an end");
        }
        master.wait_state(&id, TaskFinished).await;
    }
    poll("cleanup", || runtime_directories(work.path()).is_empty().then_some(()));
    let cgroups = || support::cgroups::of_containers(&agent.cgroups_root);
    poll("removal of the cgroups", || cgroups().is_empty().then_some(()));
}
