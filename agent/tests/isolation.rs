//! Tests of resource limit enforcement. Requires root.

use std::path::PathBuf;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use protocol::v1::task_status::Reason;
use serde_json::{Value, json};

use crate::support::cgroups::{cgroup_with_file, is_available, of_containers, read};
use crate::support::http::post;
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

const MEBIBYTE: u64 = 1 << 20;
/// Memory in megabytes that a command task gets in addition to its request.
const EXECUTOR_MEMORY: u64 = 32;

fn with(mut task: v1::TaskInfo, cpus: f64, mem: f64) -> v1::TaskInfo {
    task.resources = vec![v1::Resource::scalar("cpus", cpus), v1::Resource::scalar("mem", mem)];
    task
}

fn limited(mut task: v1::TaskInfo, limits: &[(&str, f64)]) -> v1::TaskInfo {
    let limit =
        |(name, value): &(&str, f64)| ((*name).to_owned(), v1::value::Scalar { value: *value });
    task.limits = limits.iter().map(limit).collect();
    task
}

/// Gives a task of a group its own cgroups.
fn with_own_cgroups(mut task: v1::TaskInfo) -> v1::TaskInfo {
    let linux = v1::LinuxInfo { share_cgroups: Some(false), ..Default::default() };
    task.container = Some(v1::ContainerInfo {
        r#type: v1::container_info::Type::Mesos.into(),
        linux_info: Some(linux),
        ..Default::default()
    });
    task
}

/// Returns a script that allocates memory.
fn hog(megabytes: u32) -> String {
    format!("exec dd if=/dev/zero of=/dev/null bs={megabytes}M count=1")
}

/// Waits until a task runs and returns its container id and pid.
async fn running(master: &FakeMaster, id: &str) -> (String, u32) {
    let status = master.wait_state(id, TaskRunning).await;
    let container = status.container_status.expect("a container");
    (container.container_id.expect("an id").value, container.executor_pid.expect("a pid"))
}

/// Returns a container's resource statistics.
fn statistics(agent: &AgentProcess, container_id: &str) -> Value {
    let body = post(agent.port, "/api/v1", &json!({ "type": "GET_CONTAINERS" })).json();
    let containers = body["get_containers"]["containers"].as_array().cloned().unwrap_or_default();
    let of = |container: &Value| container["container_id"]["value"] == container_id;
    let found = containers.into_iter().find(of).expect("the container is listed");
    found["resource_statistics"].clone()
}

fn wait_gone(agent: &AgentProcess) {
    poll("removal of the cgroups", || of_containers(&agent.cgroups_root).is_empty().then_some(()));
}

fn is_alive(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')').next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with(" Z"))
}

/// Waits for a file with a number in it.
fn number_in(file: &PathBuf) -> i32 {
    poll("a number in a file", || std::fs::read_to_string(file).ok()?.trim().parse().ok())
}

fn assert_out_of_memory(status: &v1::TaskStatus, limit_mb: u64) {
    assert_eq!(status.reason(), Reason::ContainerLimitationMemory, "{}", status.message());
    let text = format!("Memory limit exceeded: Requested: {limit_mb}MB Maximum Used: {limit_mb}MB");
    assert!(status.message().starts_with(&text), "{}", status.message());
    let limitation = status.limitation.as_ref().expect("a limitation");
    assert_eq!(limitation.resources, [v1::Resource::scalar("mem", limit_mb as f64)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oom_kill_reports_the_limit_and_usage() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.launch(with(task("hog", &hog(200)), 0.1, 64.0)).await;
    assert_out_of_memory(&master.wait_state("hog", TaskFailed).await, 64 + EXECUTOR_MEMORY);
    let child = format!("({}); exec sleep 1000", hog(200));
    master.launch(with(task("child", &child), 0.1, 64.0)).await;
    assert_out_of_memory(&master.wait_state("child", TaskFailed).await, 64 + EXECUTOR_MEMORY);
    let spare = with(task("spare", &hog(80)), 0.1, 64.0);
    master.launch(spare).await;
    master.wait_state("spare", TaskFinished).await;
    wait_gone(&agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oom_kill_while_the_agent_is_down_is_reported() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let go = work.path().join("go");
    let script = format!("while [ ! -e {} ]; do sleep 0.01; done; {}", go.display(), hog(200));
    master.launch(with(task("late", &script), 0.1, 64.0)).await;
    let (_, pid) = running(&master, "late").await;
    agent.kill();
    std::fs::write(&go, "").expect("written");
    poll("end of the task", || (!is_alive(pid as i32)).then_some(()));
    agent.restart();
    assert_out_of_memory(&master.wait_state("late", TaskFailed).await, 64 + EXECUTOR_MEMORY);
    wait_gone(&agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_may_be_higher_than_requests() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--isolation=cgroups/cpu,cgroups/mem"]).await;
    let hello = master.received.lock().expect("a lock").hellos.last().cloned().expect("a hello");
    let limits = v1::agent_info::capability::Type::TaskResourceLimits;
    assert!(hello.capabilities.iter().any(|capability| capability.r#type() == limits));
    let burst = with(task("burst", &hog(200)), 0.5, 64.0);
    master.launch(limited(burst, &[("mem", 128.0), ("cpus", 1.5)])).await;
    assert_out_of_memory(&master.wait_state("burst", TaskFailed).await, 128 + EXECUTOR_MEMORY);
    let free = with(task("free", "cat /proc/self/oom_score_adj; exec sleep 1000"), 0.5, 64.0);
    master.launch(limited(free, &[("mem", f64::INFINITY), ("cpus", 1.5)])).await;
    let (container, _) = running(&master, "free").await;
    let usage = statistics(&agent, &container);
    assert_eq!(usage["mem_soft_limit_bytes"], (64 + EXECUTOR_MEMORY) * MEBIBYTE, "{usage}");
    assert!(usage["mem_limit_bytes"].is_null(), "{usage}");
    assert_eq!((&usage["cpus_soft_limit"], &usage["cpus_limit"]), (&json!(0.6), &json!(1.6)));
    let runs = work.path().join("slaves/cluster-S0/frameworks/F-0001/executors/free/runs/latest");
    let score = number_in(&runs.join("stdout"));
    assert!((2..1000).contains(&score), "a burstable task is OOM-killed first: {score}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pids_limit_stops_a_fork_bomb() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--cgroups_pids_max=40"]).await;
    // A shell exits when a fork fails, so the task's own process forks only before the bomb starts.
    let bomb = "bomb() { (bomb) & (bomb) & exec sleep 1000; }; (bomb) & exec sleep 1000";
    master.launch(with(task("bomb", bomb), 0.1, 64.0)).await;
    let (container, _) = running(&master, "bomb").await;
    let group = cgroup_with_file(&agent.cgroups_root, &container, "pids.max");
    assert_eq!(read(&group, "pids.max"), "40");
    let failed_forks = || {
        let events = read(&group, "pids.events");
        events.split_whitespace().last().and_then(|count| count.parse::<u64>().ok())
    };
    poll("a failed fork", || failed_forks().filter(|count| *count > 0));
    let count: u64 = read(&group, "pids.current").parse().expect("a number");
    assert!(count <= 40, "{count}");
    master.kill("bomb", Some(Duration::ZERO)).await;
    master.wait_state("bomb", TaskKilled).await;
    wait_gone(&agent);
    let mut many = with(task("many", "exec sleep 1000"), 0.1, 64.0);
    many.resources.push(v1::Resource::scalar("pids", 77.0));
    master.launch(many).await;
    let (container, _) = running(&master, "many").await;
    let group = cgroup_with_file(&agent.cgroups_root, &container, "pids.max");
    assert_eq!(read(&group, "pids.max"), "77", "the requested limit");
    assert_eq!(statistics(&agent, &container)["processes"], 1);
}

/// Uses the kernel's throttling counter, not timings.
#[tokio::test(flavor = "multi_thread")]
async fn the_cfs_quota_throttles_a_task() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--cgroups_enable_cfs"]).await;
    master.launch(with(task("burner", "while :; do :; done"), 0.1, 32.0)).await;
    let (container, _) = running(&master, "burner").await;
    let group = cgroup_with_file(&agent.cgroups_root, &container, "cpu.stat");
    let throttled = || {
        let stat = read(&group, "cpu.stat");
        let line = stat.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        line.and_then(|count| count.parse::<u64>().ok()).filter(|count| *count >= 3)
    };
    let count = poll("throttling", throttled);
    let usage = statistics(&agent, &container);
    assert!(usage["cpus_nr_throttled"].as_u64().is_some_and(|usage| usage >= count), "{usage}");
    assert!(usage["cpus_user_time_secs"].as_f64().is_some_and(|time| time > 0.0), "{usage}");
    assert_eq!(usage["cpus_limit"], 0.2);
    master.kill("burner", Some(Duration::ZERO)).await;
    master.wait_state("burner", TaskKilled).await;
    wait_gone(&agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daemon_is_killed_with_its_task_even_if_the_shim_was_killed() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let pid_file = work.path().join("daemon");
    // The daemon has its own session and is reparented.
    let daemon = format!(
        "(setsid sh -c 'echo $$ > {0}.new; mv {0}.new {0}; exec sleep 1000' &)",
        pid_file.display()
    );
    let wait = format!("while [ ! -e {} ]; do sleep 0.01; done", pid_file.display());
    master.launch(task("ends", &format!("{daemon}; {wait}"))).await;
    master.wait_state("ends", TaskFinished).await;
    assert!(!is_alive(number_in(&pid_file)), "the daemon is killed with its task");
    std::fs::remove_file(&pid_file).expect("removed");
    master.launch(task("orphan", &format!("{daemon}; exec sleep 1000"))).await;
    let (container, first) = running(&master, "orphan").await;
    let pid = number_in(&pid_file);
    let entered = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("a process");
    assert!(entered.contains(&agent.cgroups_root), "{entered}");
    agent.kill();
    let stat = std::fs::read_to_string(format!("/proc/{first}/stat")).expect("a process");
    let shim = stat.rsplit(')').next().and_then(|rest| rest.split(' ').nth(2)).expect("a parent");
    std::process::Command::new("kill").args(["-9", shim]).status().expect("killed");
    poll("end of the first process", || (!is_alive(first as i32)).then_some(()));
    assert!(is_alive(pid), "the daemon outlives the shim");
    agent.restart();
    let status = master.wait_state("orphan", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated);
    assert!(!is_alive(pid), "the restarted agent kills the cgroup of {container}");
    wait_gone(&agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_group_share_cgroups_by_default() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--cgroups_enable_cfs"]).await;
    let waits = |id: &str| with(task(id, "exec sleep 1000"), 0.5, 64.0);
    master.launch_group("shared", vec![waits("a"), waits("b")]).await;
    let mut parents = Vec::new();
    for id in ["a", "b"] {
        let (_, pid) = running(&master, id).await;
        let entered = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("a process");
        let memory = entered.lines().find(|line| line.contains(":memory:")).map(str::to_owned);
        parents.push(memory);
    }
    assert_eq!(parents[0], parents[1], "they are in one");
    let status = master.wait_state("a", TaskRunning).await;
    let container = status.container_status.and_then(|status| status.container_id);
    let parent = container.and_then(|id| id.parent).expect("a parent").value;
    let memory = cgroup_with_file(&agent.cgroups_root, &parent, "memory.stat");
    let limit = ["memory.limit_in_bytes", "memory.max"].map(|file| read(&memory, file)).concat();
    assert_eq!(limit, (160 * MEBIBYTE).to_string(), "of the executor and both tasks");
    let own = [with_own_cgroups(waits("c")), with_own_cgroups(waits("d"))]
        .map(|task| limited(task, &[("mem", 96.0)]));
    master.launch_group("apart", own.to_vec()).await;
    for id in ["c", "d"] {
        let (container, _) = running(&master, id).await;
        let memory = cgroup_with_file(&agent.cgroups_root, &container, "memory.stat");
        let files = ["memory.limit_in_bytes", "memory.max"];
        assert_eq!(files.map(|file| read(&memory, file)).concat(), (96 * MEBIBYTE).to_string());
    }
    for id in ["a", "c"] {
        master.kill(id, Some(Duration::ZERO)).await;
    }
    for id in ["a", "b", "c", "d"] {
        master.wait_state(id, TaskKilled).await;
    }
    wait_gone(&agent);
}

/// Clients treat a decreasing counter as a new container.
#[tokio::test(flavor = "multi_thread")]
async fn executor_statistics_include_terminated_tasks() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let [done, go] = ["done", "go"].map(|name| work.path().join(name));
    let works = format!(
        "i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done; touch {}; \
         while [ ! -e {} ]; do sleep 0.01; done",
        done.display(),
        go.display()
    );
    let tasks = [task("works", &works), task("waits", "exec sleep 1000")];
    master.launch_group("pod", tasks.map(|task| with(task, 0.5, 64.0)).to_vec()).await;
    running(&master, "waits").await;
    let status = master.wait_state("works", TaskRunning).await;
    let container = status.container_status.and_then(|status| status.container_id);
    let executor = container.and_then(|id| id.parent).expect("a parent").value;
    poll("its work", || done.exists().then_some(()));
    let used = || {
        let usage = statistics(&agent, &executor);
        let memory = usage["mem_total_bytes"].as_u64();
        assert!(memory.is_some_and(|bytes| bytes > 0), "of all tasks together: {usage}");
        ["cpus_user_time_secs", "cpus_system_time_secs"].map(|name| usage[name].as_f64())
    };
    let before = used();
    assert!(before[0].is_some_and(|seconds| seconds > 0.0), "{before:?}");
    std::fs::write(&go, "").expect("written");
    master.wait_state("works", TaskFinished).await;
    let after = used();
    assert!(
        before.iter().zip(&after).all(|(before, after)| before <= after),
        "{before:?} {after:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oom_kill_fails_all_tasks_that_share_the_cgroup() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    // A task that is killed before it runs would get a different update.
    let both = work.path().join("both").display().to_string();
    let waits = with(task("waits", &format!("touch {both}; exec sleep 1000")), 0.1, 32.0);
    let hogs = format!("while [ ! -e {both} ]; do sleep 0.01; done; {}", hog(300));
    master.launch_group("pod", vec![with(task("hog", &hogs), 0.1, 32.0), waits]).await;
    // 32 MB for each task and 32 MB for the executor.
    assert_out_of_memory(&master.wait_state("hog", TaskFailed).await, 96);
    assert_out_of_memory(&master.wait_state("waits", TaskFailed).await, 96);
    let waits = with_own_cgroups(with(task("waits-apart", "exec sleep 1000"), 0.1, 32.0));
    let hogs = with_own_cgroups(with(task("hog-apart", &hog(300)), 0.1, 32.0));
    master.launch_group("pod-apart", vec![hogs, waits]).await;
    assert_out_of_memory(&master.wait_state("hog-apart", TaskFailed).await, 32);
    master.wait_state("waits-apart", TaskKilled).await;
    wait_gone(&agent);
}

/// With cgroups v2, enabling a controller for one nested container enables it for all its siblings.
#[tokio::test(flavor = "multi_thread")]
async fn a_task_with_shared_cgroups_gets_the_executor_limit() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let go = work.path().join("go");
    let wait = format!("while [ ! -e {} ]; do sleep 0.01; done", go.display());
    let hogs = format!("{wait}; ({}) && echo fits; {}", hog(60), hog(300));
    let waits = with_own_cgroups(with(task("apart", "exec sleep 1000"), 0.1, 64.0));
    for task in [waits, with(task("shares", &hogs), 0.1, 32.0)] {
        let id = task.task_id.value.clone();
        master.launch_group("pod", vec![task]).await;
        running(&master, &id).await;
    }
    agent.restart();
    master.wait_connected(2).await;
    std::fs::write(&go, "").expect("written");
    // Includes 32 MB for the executor.
    assert_out_of_memory(&master.wait_state("shares", TaskFailed).await, 128);
    let tasks = work.path().join("slaves/cluster-S0/frameworks/F-0001/executors/pod/runs/latest");
    assert_eq!(read(&tasks.join("tasks/shares"), "stdout"), "fits");
}

#[tokio::test(flavor = "multi_thread")]
async fn posix_isolators_enforce_no_limits() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &["--isolation=posix/cpu,posix/mem"]).await;
    master.launch(with(task("hog", &hog(128)), 0.1, 32.0)).await;
    master.wait_state("hog", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_limits_are_maintained_after_a_restart_without_cgroups_isolation() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let go = work.path().join("go");
    let script = format!("while [ ! -e {} ]; do sleep 0.01; done; {}", go.display(), hog(300));
    master.launch_group("pod", vec![with(task("old", &script), 0.1, 64.0)]).await;
    running(&master, "old").await;
    agent.flags = vec!["--isolation=posix/cpu,posix/mem".to_owned()];
    agent.restart();
    master.wait_connected(2).await;
    master.launch_group("pod", vec![with(task("more", "exec sleep 1000"), 0.1, 64.0)]).await;
    running(&master, "more").await;
    master.launch(with(task("free", &hog(300)), 0.1, 64.0)).await;
    master.wait_state("free", TaskFinished).await;
    std::fs::write(&go, "").expect("written");
    assert_out_of_memory(&master.wait_state("old", TaskFailed).await, 128 + EXECUTOR_MEMORY);
}

/// Needs no kernel support: the agent scans the sandbox, and the task never exits by itself.
#[tokio::test(flavor = "multi_thread")]
async fn exceeding_the_disk_quota_kills_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let isolation = "--isolation=posix/cpu,posix/mem,disk/du";
    let flags = [isolation, "--container_disk_watch_interval=20ms"];
    let enforced = [flags[0], flags[1], "--enforce_container_disk_quota"];
    let (master, mut agent) = connected(&work.path().join("a"), &enforced).await;
    let sized = |id: &str, script: &str| {
        let mut task = with(task(id, script), 0.1, 32.0);
        task.resources.push(v1::Resource::scalar("disk", 8.0));
        task
    };
    let fills = |megabytes: u32| {
        format!("dd if=/dev/zero of=file bs=1M count={megabytes}; exec sleep 1000")
    };
    master.launch(sized("little", &fills(4))).await;
    let (little, pid) = running(&master, "little").await;
    let used = || statistics(&agent, &little)["disk_used_bytes"].as_u64();
    poll("a disk scan", || used().filter(|used| *used >= 4 * MEBIBYTE));
    assert_eq!(statistics(&agent, &little)["disk_limit_bytes"], 8 * MEBIBYTE);
    agent.restart();
    master.wait_connected(2).await;
    master.launch(sized("much", &fills(16))).await;
    let status = master.wait_state("much", TaskFailed).await;
    assert_eq!(status.reason(), Reason::ContainerLimitationDisk, "{}", status.message());
    assert!(status.message().ends_with("exceeds quota (8MB)"), "{}", status.message());
    let limitation = status.limitation.as_ref().expect("a limitation");
    assert_eq!(limitation.resources, [v1::Resource::scalar("disk", 8.0)]);
    assert!(is_alive(pid as i32), "the task within its quota keeps running");
    let sandbox =
        agent.work_dir.join("slaves/cluster-S0/frameworks/F-0001/executors/little/runs/latest");
    std::fs::write(sandbox.join("later"), vec![1; 8 * MEBIBYTE as usize]).expect("written");
    master.wait_state("little", TaskFailed).await;
    let (master, agent) = connected(&work.path().join("b"), &flags).await;
    master.launch(sized("free", &fills(16))).await;
    let (free, _) = running(&master, "free").await;
    let used = || statistics(&agent, &free)["disk_used_bytes"].as_u64();
    poll("a disk scan", || used().filter(|used| *used >= 16 * MEBIBYTE));
    assert_eq!(master.received.lock().expect("a lock").states("free").last(), Some(&TaskRunning));
}

#[tokio::test(flavor = "multi_thread")]
async fn orphaned_cgroups_are_removed_at_startup_except_those_of_other_agents() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    master.launch(task("stays", "exec sleep 1000")).await;
    let (container, pid) = running(&master, "stays").await;
    agent.kill();
    let memory = cgroup_with_file(&agent.cgroups_root, &container, "memory.stat");
    let root = memory.parent().expect("the agent's cgroup").to_owned();
    let unknown = root.join("4a8c5d38-0000-4000-8000-000000000000/nested");
    let others = root.with_file_name("another-agent").join("container");
    for directory in [&unknown, &others] {
        std::fs::create_dir_all(directory).expect("created");
    }
    let mut stray = std::process::Command::new("sleep").arg("1000").spawn().expect("started");
    std::fs::write(unknown.join("cgroup.procs"), stray.id().to_string()).expect("entered");
    agent.restart();
    master.wait_connected(2).await;
    assert!(!stray.wait().expect("ended").success(), "the orphan is killed");
    assert!(!unknown.parent().expect("a parent").exists() && others.exists());
    assert!(is_alive(pid as i32) && memory.exists(), "the known task keeps running");
    master.kill("stays", Some(Duration::ZERO)).await;
    master.wait_state("stays", TaskKilled).await;
    poll("removal", || (!memory.exists()).then_some(()));
}

/// An explicitly requested isolator that is unavailable is an error. A default one is skipped.
#[tokio::test(flavor = "multi_thread")]
async fn missing_cgroups_are_an_error_only_if_requested() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let nowhere = work.path().join("nowhere");
    let hierarchy = format!("--cgroups_hierarchy={}", nowhere.display());
    let (master, agent) = connected(&work.path().join("a"), &[&hierarchy]).await;
    master.launch(task("plain", "true")).await;
    master.wait_state("plain", TaskFinished).await;
    master.launch_group("pod", vec![with_own_cgroups(task("apart", "true"))]).await;
    let status = master.wait_state("apart", TaskFailed).await;
    assert!(status.message().contains("per-task cgroups"), "{}", status.message());
    drop(agent);
    let master = FakeMaster::start().await;
    for flag in ["--isolation=cgroups/mem", "--launcher=linux"] {
        let text = AgentProcess::failure(&master, &work.path().join("b"), &[&hierarchy, flag]);
        assert!(text.contains(flag) && text.contains("no cgroups are mounted"), "{text}");
    }
}
