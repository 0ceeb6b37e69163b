//! Compares container starts with crun and runc: same image, namespaces and limits.

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use nix::mount::{MntFlags, MsFlags, mount, umount, umount2};
use nix::sched::{CloneFlags, unshare};
use protocol::v1::TaskState::TaskFinished;
use serde_json::json;

use super::support::busybox::{BUSYBOX, image, save};
use super::support::containers::in_container;
use super::support::oci::{Bundle, runtimes};
use super::support::{FakeMaster, task};
use super::{connected, report, wait_all};

/// Containers per runtime and round.
const COUNT: usize = 200;
/// Rounds. The runtimes alternate, so that background load affects them equally.
const ROUNDS: usize = 7;
/// Concurrent starts, the same as the agent's.
const AT_A_TIME: usize = 16;

pub(super) async fn compare(isolation: &str) {
    if !Path::new(BUSYBOX).exists() {
        return report("no comparison: it needs Debian's busybox-static");
    }
    let runtimes = runtimes();
    if runtimes.is_empty() {
        report("no comparison: it needs crun or runc");
    }
    let (work, images) = (tempfile::tempdir(), tempfile::tempdir());
    let [work, images] = [work, images].map(|directory| directory.expect("a directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, _agent) = connected(work.path(), &[isolation, &registry]).await;
    // The first container pulls the image.
    run(&master, 0..1).await;
    let mut rates = vec![Vec::new(); 1 + runtimes.len()];
    for round in 0..ROUNDS {
        let started = Instant::now();
        run(&master, 1 + round * COUNT..1 + (round + 1) * COUNT).await;
        rates[0].push(rate(started));
        for (rates, runtime) in rates[1..].iter_mut().zip(&runtimes) {
            rates.push(measure_runtime(runtime));
        }
    }
    for (name, mut rates) in std::iter::once("this agent").chain(runtimes).zip(rates) {
        rates.sort_by(f64::total_cmp);
        let [first, middle, last] = [0, ROUNDS / 2, ROUNDS - 1].map(|position| rates[position]);
        report(&format!(
            "containers from their launch to their end, by {name}: {middle:.0}/s ({first:.0} - {last:.0})"
        ));
    }
}

/// Returns containers per second.
fn rate(started: Instant) -> f64 {
    COUNT as f64 / started.elapsed().as_secs_f64()
}

/// Runs the numbered containers. All lower numbers must have finished.
async fn run(master: &FakeMaster, numbers: Range<usize>) {
    let mut container = image("tiny:1");
    container["hostname"] = json!("bench");
    for number in numbers.clone() {
        master.launch(in_container(task(&format!("t-{number}"), "exit 0"), &container)).await;
    }
    wait_all(master, numbers.end, TaskFinished).await;
}

/// Measures another runtime. Each container gets its own overlay root, as with the agent, mounted without an extra
/// process.
fn measure_runtime(runtime: &str) -> f64 {
    let bundle = Bundle::new(runtime, &["/bin/sh", "-c", "exit 0"], |config| {
        let linux = &mut config["linux"];
        let namespaces = linux["namespaces"].as_array_mut().expect("namespaces");
        namespaces.retain(|namespace| namespace["type"] != "network");
        linux["resources"]["memory"] = json!({ "limit": 32 << 20 });
        linux["resources"]["pids"] = json!({ "limit": 4096 });
        linux["resources"]["cpu"] = json!({ "shares": 102 });
    });
    let next = AtomicUsize::new(0);
    let run_some = || {
        enter_namespace();
        while let number @ 0..COUNT = next.fetch_add(1, Ordering::Relaxed) {
            run_one(runtime, bundle.path(), number);
        }
    };
    let started = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..AT_A_TIME {
            scope.spawn(run_some);
        }
    });
    rate(started)
}

/// Moves this thread and its children to a new mount namespace.
fn enter_namespace() {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS).expect("a namespace");
    mount(none, "/", none, MsFlags::MS_SLAVE | MsFlags::MS_REC, none).expect("kept apart");
    // crun rejects hosts with hybrid cgroups.
    let _ = umount2("/sys/fs/cgroup/unified", MntFlags::MNT_DETACH);
}

fn run_one(runtime: &str, bundle: &Path, number: usize) {
    let own = bundle.join(number.to_string());
    for directory in ["rootfs", "upper", "work"] {
        std::fs::create_dir_all(own.join(directory)).expect("created");
    }
    std::os::unix::fs::symlink("../config.json", own.join("config.json")).expect("a link");
    let (lower, path) = (bundle.join("rootfs"), own.display());
    let layers = format!("lowerdir={},upperdir={path}/upper,workdir={path}/work", lower.display());
    let options = Some(format!("volatile,{layers}"));
    let root = own.join("rootfs");
    mount(Some("overlay"), &root, Some("overlay"), MsFlags::empty(), options.as_deref())
        .expect("mounted");
    let id = format!("mesolith-bench-{}-{number}", std::process::id());
    let state = bundle.join("state");
    let mut command = Command::new(runtime);
    let output = command.arg("--root").arg(state).args(["run", &id]).current_dir(&own).output();
    let output = output.expect("a runtime");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    umount(&root).expect("unmounted");
    std::fs::remove_dir_all(own).expect("removed");
}
