//! Compares the container environment with that of crun or runc. Requires root, busybox-static and one of those
//! runtimes.

use std::collections::BTreeSet;
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::TaskFinished;
use serde_json::{Value, json};

use crate::support;
use crate::support::busybox::{BUSYBOX, image, save};
use crate::support::containers::{can_create_namespaces, in_container, output};
use crate::support::oci::{Bundle, runtimes};
use crate::support::{AgentProcess, FakeMaster, task};

/// Script that prints a container's environment from inside.
const PROBE: &str = "cd /proc/self; for kind in cgroup ipc mnt net pid user uts; do \
     echo namespace $kind $(busybox readlink ns/$kind); done; \
     busybox sed -n 's/^\\(Cap...\\|NoNewPrivs\\):\\s*/rights \\1 /p' status; \
     busybox sed -n 's/^Max /limit /p' limits; \
     for file in memory/memory.limit_in_bytes memory.max pids/pids.max pids.max; do \
     busybox test -e /sys/fs/cgroup/$file && echo cgroup $file $(busybox cat /sys/fs/cgroup/$file); done; \
     busybox sed 's/^/mount /' mountinfo; \
     echo user $(busybox id -u) $(busybox id -g); busybox hostname; \
     for device in /dev/[!s]*; do busybox test -c $device && echo device $device; done; true";

/// Mounts that only Mesolith has: the sandbox, the host's network files, and a mask that Docker adds to the OCI defaults.
const ONLY_MESOLITH: [&str; 5] =
    ["/proc/interrupts", "/mnt/mesos/sandbox", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];
/// Mounts that only the other runtimes have. Mesos does not mount message queues.
const ONLY_OTHERS: [&str; 1] = ["/dev/mqueue"];
const READ_ONLY_IN_ALL: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Normalizes the output to lines that are the same for every container.
fn found(printed: &str) -> BTreeSet<String> {
    printed.lines().filter_map(normal).collect()
}

fn normal(line: &str) -> Option<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["namespace", kind, id] => {
            let host = std::fs::read_link(format!("/proc/self/ns/{kind}")).expect("a namespace");
            let is_shared = host == Path::new(id);
            Some(format!("namespace {kind} {}", if is_shared { "shared" } else { "own" }))
        }
        // Mesolith makes all host-wide entries of `/proc` read-only, and the others only these.
        ["mount", _, _, _, _, target, options, .., "proc", _, _]
            if options.starts_with("ro,") && !READ_ONLY_IN_ALL.contains(&target) =>
        {
            None
        }
        // Mesolith mounts only the cgroups that it uses, the others all. How devices are created is up to the runtime.
        ["mount", _, _, _, _, target, ..] if target.starts_with("/sys/fs/cgroup") => None,
        ["mount", _, _, _, _, target, .., "devtmpfs", _, _] if target.starts_with("/dev/") => None,
        ["mount", _, _, _, _, target, ..]
            if ONLY_MESOLITH.contains(&target) || ONLY_OTHERS.contains(&target) =>
        {
            None
        }
        ["mount", _, _, _, _, target, options, .., kind, _, _] => {
            // So is the type of the root filesystem.
            let kind = if target == "/" { "any" } else { kind };
            // So is the type of a masking mount.
            let is_mask = target.starts_with("/proc/") && kind.ends_with("tmpfs");
            let kind = if is_mask { "mask" } else { kind };
            let is_read_only = !is_mask && options.split(',').any(|it| it == "ro");
            Some(format!("mount {target} {kind}{}", if is_read_only { " ro" } else { "" }))
        }
        ["mount", ..] => None,
        _ => Some(words.join(" ")),
    }
}

/// Runs the probe with another runtime, configured like the Mesolith task.
fn run_with(runtime: &str) -> BTreeSet<String> {
    let bundle = Bundle::new(runtime, &["/bin/sh", "-c", PROBE], |config| {
        config["hostname"] = json!("same");
        config["process"]["env"] = json!(["PATH=/bin"]);
        let namespaces = config["linux"]["namespaces"].as_array_mut().expect("namespaces");
        namespaces.retain(|namespace| namespace["type"] != "network");
        if namespaces.iter().all(|namespace| namespace["type"] != "cgroup") {
            namespaces.push(json!({ "type": "cgroup" }));
        }
        // Mesos makes capabilities inheritable for all users.
        let capabilities = &mut config["process"]["capabilities"];
        capabilities["inheritable"] = capabilities["bounding"].clone();
        capabilities["ambient"] = capabilities["bounding"].clone();
        let resources = &mut config["linux"]["resources"];
        resources["memory"] = json!({ "limit": 64 << 20 });
        resources["pids"] = json!({ "limit": 100 });
    });
    let id = format!("mesolith-test-{}", std::process::id());
    let output = bundle.run(&format!("{runtime} --root state run {id}"));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    found(&String::from_utf8_lossy(&output.stdout))
}

/// Returns the defaults of those runtimes as a `ContainerInfo`.
fn oci_defaults() -> Value {
    let capabilities = json!({ "capabilities": ["AUDIT_WRITE", "KILL", "NET_BIND_SERVICE"] });
    let mut container = image("tiny:1");
    container["hostname"] = json!("same");
    container["linux_info"] =
        json!({ "effective_capabilities": capabilities, "bounding_capabilities": capabilities });
    container["rlimit_info"] =
        json!({ "rlimits": [{ "type": "RLMT_NOFILE", "soft": 1024, "hard": 1024 }] });
    container
}

#[tokio::test(flavor = "multi_thread")]
async fn the_container_environment_matches_oci_runtimes() {
    let runtimes = runtimes();
    if !can_create_namespaces() || runtimes.is_empty() || !Path::new(BUSYBOX).exists() {
        support::skip("requires root, busybox-static, and crun or runc");
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    save(&images.path().join("tiny:1.tar"), |_| ());
    let master = FakeMaster::start().await;
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "--isolation=cgroups/mem,cgroups/pids,filesystem/linux,namespaces/pid,namespaces/ipc,\
                     linux/capabilities,linux/nnp";
    let _agent = AgentProcess::start_with(&master, work.path(), &[isolation, &registry]);
    master.wait_connected(1).await;
    let mut probe = in_container(task("looks", PROBE), &oci_defaults());
    // Mesos adds 32 MB for the executor.
    probe.resources = vec![v1::Resource::scalar("mem", 32.0), v1::Resource::scalar("pids", 100.0)];
    master.launch(probe).await;
    master.wait_state("looks", TaskFinished).await;
    let ours = found(&output(work.path(), "looks"));
    for runtime in runtimes {
        let theirs = run_with(runtime);
        let only = |these: &BTreeSet<String>, those: &BTreeSet<String>| -> Vec<String> {
            these.difference(those).cloned().collect()
        };
        let differences = (only(&ours, &theirs), only(&theirs, &ours));
        assert_eq!(differences, (Vec::new(), Vec::new()), "only ours, and only {runtime}'s");
    }
}
