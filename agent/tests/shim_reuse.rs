//! Tests that a shim runs consecutive containers, and that they do not affect each other.

use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::v1;

use crate::support::outcome::output_of;
use crate::support::{FakeMaster, connected, poll, skip, task};

/// An idle shim exits within a second, so on a busy machine a task may miss it.
const ATTEMPTS: usize = 50;
const FLAGS: &[&str] = &["--isolation=posix/cpu,posix/mem", "--launcher=posix"];
/// Prints what a process inherits.
const INHERITED: &str = "id; umask; ulimit -a; ls /proc/self/fd; env | cut -d= -f1 | sort; \
    grep -E '^(Sig[BI]|Cap|NoNew|Seccomp)' /proc/self/status; cat /proc/self/oom_score_adj";

/// Runs a script as `user`, and returns the pid of its shim and its output.
async fn run(
    master: &FakeMaster,
    work: &Path,
    id: String,
    (script, user): (&str, &str),
) -> (i32, String) {
    let mut task = task(&id, &format!("echo $PPID; {script}"));
    let command = task.command.as_mut().expect("a command");
    command.user = Some(user.to_owned());
    if user != "root" {
        let (name, value) = ("PRIVATE".to_owned(), Some("1".to_owned()));
        let variable = v1::environment::Variable { name, value, ..Default::default() };
        command.environment = Some(v1::Environment { variables: vec![variable] });
    }
    let output = output_of(master, work, task).await;
    let (shim, rest) = output.split_once('\n').expect("a first line");
    (shim.parse().expect("a pid"), rest.to_owned())
}

fn is_running(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|it| !it.contains(") Z "))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reused_shim_passes_nothing_to_the_next_task_and_exits_when_idle() {
    if !nix::unistd::geteuid().is_root() {
        return skip("switching users requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    std::fs::set_permissions(work.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .expect("its owner");
    let (master, _agent) = connected(work.path(), FLAGS).await;
    let (_, expected) = run(&master, work.path(), "first".into(), (INHERITED, "root")).await;
    for attempt in 0..ATTEMPTS {
        let other = ("umask 0; ulimit -n 50", "nobody");
        let (earlier, _) = run(&master, work.path(), format!("a{attempt}"), other).await;
        let (shim, found) =
            run(&master, work.path(), format!("b{attempt}"), (INHERITED, "root")).await;
        assert_eq!(found, expected);
        if shim == earlier {
            return poll("exit of the idle shim", || (!is_running(shim)).then_some(()));
        }
    }
    panic!("no shim was reused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_in_a_recycled_runtime_directory_survives_an_agent_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) =
        connected(work.path(), &[FLAGS, &["--switch_user=false"]].concat()).await;
    let count = |name: &str| std::fs::read_dir(work.path().join(name)).expect("listed").count();
    // A shim that has used much CPU time exits instead of releasing its directory.
    for attempt in 0..ATTEMPTS {
        run(&master, work.path(), format!("t{attempt}"), ("true", "root")).await;
        poll("removal of the runtime directory", || (count("run") == 0).then_some(()));
        if count("meta/recycled") > 0 {
            break;
        }
    }
    assert!(count("meta/recycled") > 0);
    let go = work.path().join("go");
    let script = format!("until [ -e {} ]; do sleep 0.01; done; exit 3", go.display());
    master.launch(task("next", &script)).await;
    master.wait_state("next", v1::TaskState::TaskRunning).await;
    agent.restart();
    master.wait_connected(2).await;
    std::fs::write(go, "").expect("written");
    let status = master.wait_state("next", v1::TaskState::TaskFailed).await;
    assert!(status.message().ends_with("status 3"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launch_survives_the_death_of_an_idle_shim() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) =
        connected(work.path(), &[FLAGS, &["--switch_user=false"]].concat()).await;
    for (number, signal) in [Signal::SIGKILL, Signal::SIGTERM].repeat(3).into_iter().enumerate() {
        let (shim, output) =
            run(&master, work.path(), format!("t{number}"), ("echo ran", "root")).await;
        assert_eq!(output, "ran\n");
        // It may have exited already.
        let _ = kill(Pid::from_raw(shim), signal);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shim_whose_task_used_much_cpu_time_is_not_reused() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) =
        connected(work.path(), &[FLAGS, &["--switch_user=false"]].concat()).await;
    // Fields 16 and 17 are the CPU time of reaped children, in ticks.
    let busy = "until set -- $(cat /proc/$$/stat); [ $((${16} + ${17})) -gt 10 ]; do :; done";
    let (first, _) = run(&master, work.path(), "busy".into(), (busy, "root")).await;
    let (second, _) = run(&master, work.path(), "next".into(), ("true", "root")).await;
    assert_ne!(first, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_process_does_not_outlive_its_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) =
        connected(work.path(), &[FLAGS, &["--switch_user=false"]].concat()).await;
    for number in 0..3 {
        let script = ("setsid sleep 1000 & echo $!", "root");
        let (_, child) = run(&master, work.path(), format!("t{number}"), script).await;
        assert!(!is_running(child.trim().parse().expect("a pid")));
    }
}
