//! Tests of users, capabilities, seccomp and device access. Requires root.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::unistd::User;
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use serde_json::{Value, json};

use crate::support;
use crate::support::containers::{can_create_namespaces, in_container, output, sandbox};
use crate::support::executor::custom;
use crate::support::session::{Output, call, wait};
use crate::support::{connected, task};

fn as_nobody(mut task: v1::TaskInfo) -> v1::TaskInfo {
    task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    task
}

fn with_capabilities(names: &[&str]) -> Value {
    json!({ "linux_info": { "effective_capabilities": { "capabilities": names } } })
}

/// Wrapper scripts may pass a lock file descriptor to the agent.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_inherit_no_file_descriptors_from_the_agent() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let mut inherited = tempfile::NamedTempFile::new().expect("a file");
    std::io::Write::write_all(&mut inherited, b"secret").expect("written");
    fcntl(inherited.as_file(), FcntlArg::F_SETFD(FdFlag::empty())).expect("left open for programs");
    let (master, _agent) = connected(work.path(), &[]).await;
    let script =
        format!("ls -l /proc/self/fd | grep {} && exit 1; exit 0", inherited.path().display());
    master.launch(task("looks", &script)).await;
    master.wait_state("looks", TaskFinished).await;
}

/// Script that prints a task's `CapEff`, `CapBnd`, `NoNewPrivs` and `Seccomp` values.
const PRIVILEGES: &str = "for name in CapEff CapBnd NoNewPrivs Seccomp; do \
                      sed -n \"s/^$name:\\s*0*//p\" /proc/self/status; done | tr '\\n' ' '; echo";

#[tokio::test(flavor = "multi_thread")]
async fn containers_get_the_requested_capabilities() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bounding = r#"--bounding_capabilities={"capabilities":["CHOWN","NET_RAW"]}"#;
    let (master, _agent) =
        connected(work.path(), &["--isolation=linux/capabilities", bounding]).await;
    let net_raw = with_capabilities(&["NET_RAW"]);
    let root = format!("{PRIVILEGES}; touch file; chown nobody file && exit 1; exit 0");
    master.launch(in_container(task("root", &root), &net_raw)).await;
    master.wait_state("root", TaskFinished).await;
    assert_eq!(output(work.path(), "root"), "2000 2000   \n");
    master.launch(as_nobody(in_container(task("nobody", PRIVILEGES), &net_raw))).await;
    master.wait_state("nobody", TaskFinished).await;
    assert_eq!(output(work.path(), "nobody"), "2000 2001   \n");
    master.launch(as_nobody(task("plain", PRIVILEGES))).await;
    master.wait_state("plain", TaskFinished).await;
    assert_eq!(output(work.path(), "plain"), " 2001   \n");
    master.launch(in_container(task("greedy", "true"), &with_capabilities(&["SYS_ADMIN"]))).await;
    let status = master.wait_state("greedy", TaskFailed).await;
    assert!(status.message().contains("CAP_SYS_ADMIN"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn seccomp_profiles_filter_system_calls() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let profiles = tempfile::tempdir().expect("a temporary directory");
    let profile = json!({
        "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [{ "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28 }],
    });
    std::fs::write(profiles.path().join("no-mkdir"), profile.to_string()).expect("written");
    let directory = format!("--seccomp_config_dir={}", profiles.path().display());
    let (master, agent) = connected(work.path(), &["--isolation=linux/seccomp", &directory]).await;
    // FS_IOC_SETFLAGS and FS_IOC_FSSETXATTR can move files out of their quota project. The kernel ignores the upper 32
    // bits of the request.
    let [flags, project] = [0x4008_6602_u64, 0x401c_5820].map(|number| number | 1 << 40);
    let leave = format!(
        "perl -e 'open F, \"<\", \".\"; $x = \"\\0\" x 28; for ({flags}, {project}) {{ \
         syscall({}, fileno(F), $_, $x); exit 0 if $! != 1 }} exit 1'",
        libc::SYS_ioctl
    );
    let script = format!("{PRIVILEGES}; unshare --user true && exit 1; {leave} && exit 2; mkdir x");
    master.launch(as_nobody(task("default", &script))).await;
    master.wait_state("default", TaskFinished).await;
    let text = output(work.path(), "default");
    assert!(text.ends_with(" 1 2 \n"), "{text}");
    let named = |seccomp: Value| json!({ "linux_info": { "seccomp": seccomp } });
    let script = "LC_ALL=C mkdir x 2>&1; exec true";
    let own = named(json!({ "profile_name": "no-mkdir" }));
    master.launch(in_container(task("own", script), &own)).await;
    master.wait_state("own", TaskFinished).await;
    let text = output(work.path(), "own");
    assert!(text.contains("No space left on device"), "{text}");
    master.launch(in_container(task("free", script), &named(json!({ "unconfined": true })))).await;
    master.wait_state("free", TaskFinished).await;
    assert_eq!(output(work.path(), "free"), "");
    let missing = named(json!({ "profile_name": "missing" }));
    master.launch(in_container(task("missing", "true"), &missing)).await;
    let status = master.wait_state("missing", TaskFailed).await;
    assert!(status.message().contains("the seccomp profile 'missing'"), "{}", status.message());
    master.launch(task("root", "exec sleep 1000")).await;
    let status = master.wait_state("root", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("a container");
    let script = "unshare --user echo free; echo held";
    for (user, expected) in [("root", "free\nheld\n"), ("nobody", "held\n")] {
        assert_eq!(Output::of_user(agent.port, &[&id.value, user], user, script), expected);
    }
}

/// Copies a program into a directory as setuid root and returns its path.
fn setuid(directory: &Path, name: &str) -> String {
    let program = directory.join(name);
    std::fs::copy(Path::new("/usr/bin").join(name), &program).expect("copied");
    for (path, mode) in [(directory, 0o755), (&program, 0o4755)] {
        std::fs::set_permissions(path, Permissions::from_mode(mode)).expect("permitted");
    }
    program.display().to_string()
}

/// Returns a setuid command that prints its effective user id.
fn setuid_id_command(directory: &Path) -> String {
    format!("{} -u", setuid(directory, "id"))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_new_privs_disables_setuid() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir().expect("a temporary directory");
    let script = setuid_id_command(programs.path());
    for (isolation, is_root) in [("posix/cpu", true), ("linux/nnp", false)] {
        let flag = format!("--isolation={isolation}");
        let work = work.path().join(isolation);
        let (master, _agent) = connected(&work, &[&flag]).await;
        master.launch(as_nobody(task("id", &script))).await;
        master.wait_state("id", TaskFinished).await;
        assert_eq!(output(&work, "id") == "0\n", is_root, "{isolation}");
    }
}

/// Setuid programs still grant root, but the host filesystem is read-only for root too.
#[tokio::test(flavor = "multi_thread")]
async fn setuid_does_not_bypass_strict_isolation() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir_in("/var/lib").expect("a temporary directory");
    let id_command = setuid_id_command(programs.path());
    let touch = setuid(programs.path(), "touch");
    let script = format!("{id_command}; {touch} {touch}.made 2>&1 | grep -c Read-only");
    for (more, expected) in [("posix/cpu", "0\n1\n"), ("linux/nnp", "65534\n1\n")] {
        let work = work.path().join(more);
        let flag = format!("--isolation=filesystem/linux,filesystem/strict,{more}");
        let (master, _agent) = connected(&work, &[&flag]).await;
        master.launch(as_nobody(task("id", &script))).await;
        master.wait_state("id", TaskFinished).await;
        assert_eq!(output(&work, "id"), expected, "{more}");
        assert!(!programs.path().join("touch.made").exists(), "{more}");
    }
}

/// A nested container of another user has that user's privileges and its own sandbox, and cannot gain more.
#[tokio::test(flavor = "multi_thread")]
async fn nested_containers_have_the_privileges_of_their_user() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir().expect("a temporary directory");
    let id_command = setuid_id_command(programs.path());
    let nobody = User::from_name("nobody").expect("users").expect("nobody").uid;
    let bounding = r#"--bounding_capabilities={"capabilities":["CHOWN","NET_RAW"]}"#;
    let (master, agent) =
        connected(work.path(), &["--isolation=linux/capabilities", bounding]).await;
    let variables = json!({ "variables": [{ "name": "WORD", "value": "inherited" }] });
    let variables = protocol::json::from_slice::<v1::Environment>(variables.to_string().as_bytes());
    let mut parent = task("root", "exec sleep 1000");
    parent.command.as_mut().expect("a command").environment = Some(variables.expect("variables"));
    master.launch(parent.clone()).await;
    parent.task_id.value = "nobody".to_owned();
    master.launch(as_nobody(parent)).await;
    let mut ids = Vec::new();
    for parent in ["root", "nobody"] {
        let status = master.wait_state(parent, TaskRunning).await;
        let id = status.container_status.and_then(|status| status.container_id);
        ids.push(id.expect("a container").value);
    }
    let script = format!("{PRIVILEGES}; {id_command}; echo $WORD");
    for (parent, user, expected) in [
        (&ids[0], "root", "2001 2001   \n0\ninherited\n".to_owned()),
        (&ids[0], "nobody", format!(" 2001 1  \n{nobody}\ninherited\n")),
        (&ids[1], "root", "2001 2001   \n0\n\n".to_owned()),
        (&ids[1], "nobody", " 2001   \n0\ninherited\n".to_owned()),
    ] {
        assert_eq!(Output::of_user(agent.port, &[parent, user], user, &script), expected);
    }
    let script = format!("[ $({id_command}) = {nobody} ] && touch mine");
    let launch = json!({ "command": { "value": script, "user": "nobody" } });
    let launched = call(agent.port, "LAUNCH_CONTAINER", &[&ids[0], "nested"], launch);
    assert_eq!(launched.status, 200, "{}", launched.text());
    assert_eq!(wait(agent.port, &[&ids[0], "nested"]), Some(0));
}

/// Helpers that run as root must ignore the task's environment. Here it would make the dynamic loader write a file.
#[tokio::test(flavor = "multi_thread")]
async fn agent_helpers_ignore_the_task_environment() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let variables = json!([
        { "name": "LD_DEBUG", "value": "files" },
        { "name": "LD_DEBUG_OUTPUT", "value": "./loader" },
    ]);
    let command = json!({ "value": "touch checked", "environment": { "variables": variables } });
    let check = json!({ "type": "COMMAND", "command": { "command": command }, "delay_seconds": 0 });
    let mut checked = as_nobody(task("checked", "until [ -e checked ]; do sleep 0.01; done"));
    checked.check =
        Some(protocol::json::from_slice(check.to_string().as_bytes()).expect("a check"));
    master.launch(checked).await;
    master.wait_state("checked", TaskFinished).await;
    let files = std::fs::read_dir(sandbox(work.path(), "checked")).expect("a sandbox");
    let written = files.map(|file| file.expect("a file"));
    let written = written.filter(|file| file.file_name().to_string_lossy().starts_with("loader"));
    let owners: Vec<_> = written.map(|file| file.metadata().expect("a file").uid()).collect();
    assert!(!owners.is_empty() && !owners.contains(&0), "{owners:?}");
}

/// Sets the URIs and the user of a task's command.
fn fetching(mut task: v1::TaskInfo, user: &str, uris: &Value) -> v1::TaskInfo {
    let fetches = json!({ "uris": uris }).to_string();
    let fetches = protocol::json::from_slice::<v1::CommandInfo>(fetches.as_bytes());
    let executors = task.executor.as_mut().and_then(|executor| executor.command.as_mut());
    let command = executors.or(task.command.as_mut()).expect("a command");
    command.uris = fetches.expect("URIs").uris;
    command.user = Some(user.to_owned());
    task
}

/// Creates a world-readable directory with a file and an archive of it.
fn public_files() -> (tempfile::TempDir, [PathBuf; 2]) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::set_permissions(&directory, Permissions::from_mode(0o755)).expect("permitted");
    let files = ["file", "file.tar"].map(|name| directory.path().join(name));
    std::fs::write(&files[0], "new").expect("written");
    let mut archive = tar::Builder::new(File::create(&files[1]).expect("created"));
    archive.append_path_with_name(&files[0], "file").expect("archived");
    archive.finish().expect("archived");
    (directory, files)
}

/// An archive may contain symlinks that another URI's output path goes through.
#[tokio::test(flavor = "multi_thread")]
async fn the_fetcher_does_not_follow_symlinks_out_of_the_sandbox() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let roots = tempfile::tempdir().expect("a temporary directory");
    let victim = roots.path().join("victim");
    std::fs::write(&victim, "old").expect("written");
    let (directory, [file, archive]) = public_files();
    let link = directory.path().join("link.tar");
    let mut links = tar::Builder::new(File::create(&link).expect("created"));
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    links.append_link(&mut header, "d", roots.path()).expect("archived");
    links.finish().expect("archived");
    let through = |uri: &Value| json!([{ "value": link }, uri]);
    let variants = [
        json!({ "value": file, "output_file": "d/victim" }),
        json!({ "value": file, "output_file": "d/victim", "cache": true }),
        json!({ "value": file, "output_file": "d/victim", "executable": true }),
        json!({ "value": file, "output_file": "d/new/file" }),
        json!({ "value": archive, "output_file": "d/file.tar" }),
    ];
    let (master, _agent) = connected(work.path(), &[]).await;
    master.launch(fetching(custom("custom", "exit 0"), "nobody", &through(&variants[0]))).await;
    let mut ids = vec!["custom".to_owned()];
    for (number, variant) in variants.iter().enumerate() {
        for user in ["root", "nobody"] {
            ids.push(format!("{user}-{number}"));
            let id = ids.last().expect("an id");
            master.launch(fetching(task(id, "true"), user, &through(variant))).await;
        }
    }
    for id in ids {
        let status = master.wait_state(&id, TaskFailed).await;
        assert!(status.message().contains("cannot fetch"), "{id}: {}", status.message());
    }
    assert_eq!(std::fs::read_to_string(&victim).expect("there"), "old");
    assert_eq!(victim.metadata().expect("there").uid(), 0);
    assert_eq!(std::fs::read_dir(&roots).expect("a directory").count(), 1);
}

/// A task can plant symlinks in a volume for later tasks.
#[tokio::test(flavor = "multi_thread")]
async fn symlinks_do_not_lead_out_of_a_volume() {
    if !can_create_namespaces() {
        return;
    }
    let roots = tempfile::tempdir().expect("a temporary directory");
    let (directory, [file, _]) = public_files();
    let work = directory.path().join("agent");
    let (master, _agent) = connected(&work, &[]).await;
    let volume = |id: &str, inside: &str| {
        let volume = json!({
            "name": "disk",
            "type": "SCALAR",
            "scalar": { "value": 8 },
            "reservations": [{ "type": "DYNAMIC", "role": "r" }],
            "disk": {
                "persistence": { "id": id },
                "volume": { "container_path": inside, "mode": "RW" },
            },
        });
        protocol::json::from_slice::<v1::Resource>(volume.to_string().as_bytes()).expect("a volume")
    };
    let using = |id: &str, script: &str, output: &str| {
        let uris = json!([{ "value": file, "output_file": output }]);
        let mut task = fetching(task(id, script), "nobody", &uris);
        task.resources.push(volume("v", "deep/data"));
        task
    };
    let script =
        format!("cat deep/data/own/file deep/file; ln -s {} deep/data/l", roots.path().display());
    let mut plants = using("plants", &script, "deep/data/own/file");
    let sibling = json!({ "value": file, "output_file": "deep/file" }).to_string();
    let sibling = protocol::json::from_slice(sibling.as_bytes()).expect("a URI");
    plants.command.as_mut().expect("a command").uris.push(sibling);
    master.launch(plants).await;
    master.wait_state("plants", TaskFinished).await;
    assert_eq!(output(&work, "plants"), "newnew");
    master.launch(using("fetches", "true", "deep/data/l/file")).await;
    let mut places = using("places", "true", "file");
    places.resources.push(volume("w", "deep/data/l/volume"));
    master.launch(places).await;
    for (id, cause) in [("fetches", "cannot fetch"), ("places", "cannot create volume")] {
        let status = master.wait_state(id, TaskFailed).await;
        assert!(status.message().contains(cause), "{}", status.message());
    }
    assert_eq!(std::fs::read_dir(&roots).expect("a directory").count(), 0);
}

/// The file itself is world-readable, but its directory is not.
#[tokio::test(flavor = "multi_thread")]
async fn the_fetcher_respects_directory_permissions() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (directory, [file, archive]) = public_files();
    std::fs::set_permissions(&directory, Permissions::from_mode(0o700)).expect("permitted");
    let variants = [
        json!({ "value": file }),
        json!({ "value": file, "cache": true }),
        json!({ "value": file, "executable": true }),
        json!({ "value": archive }),
    ];
    let (master, _agent) = connected(work.path(), &[]).await;
    master.launch(fetching(custom("custom", "exit 0"), "nobody", &json!([variants[0]]))).await;
    let status = master.wait_state("custom", TaskFailed).await;
    assert!(status.message().contains("cannot fetch"), "{}", status.message());
    for (number, variant) in variants.iter().enumerate() {
        for (user, expected) in [("root", TaskFinished), ("nobody", TaskFailed)] {
            let id = format!("{user}-{number}");
            master.launch(fetching(task(&id, "grep new file"), user, &json!([variant]))).await;
            let status = master.wait_state(&id, expected).await;
            let is_rejected = status.message().contains("cannot fetch");
            assert_eq!(is_rejected, user == "nobody", "{}", status.message());
        }
    }
}

/// Runs on each cgroups version that the host has mounted.
#[tokio::test(flavor = "multi_thread")]
async fn the_device_cgroup_also_restricts_root() {
    let mounts = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
    let has_devices = |mount: &&str| {
        let has = |file| Path::new(mount).join(file).exists();
        has("devices/tasks") || has("cgroup.controllers")
    };
    let mounts: Vec<&str> = mounts.into_iter().filter(has_devices).collect();
    if !can_create_namespaces() || mounts.is_empty() {
        support::skip("requires root and cgroups");
        return;
    }
    for mount in mounts {
        let work = tempfile::tempdir().expect("a temporary directory");
        let hierarchy = format!("--cgroups-hierarchy={mount}");
        let flags = ["--isolation=cgroups/devices", &hierarchy];
        let (master, _agent) = connected(work.path(), &flags).await;
        // The kernel log, which root can normally read.
        let script = "mknod kmsg c 1 11 || exit 1; head -c 1 /dev/zero > /dev/null || exit 2; \
                      dd if=kmsg of=/dev/null count=1 iflag=nonblock && exit 3; exit 0";
        master.launch(task("reads", script)).await;
        let status = master.wait_state("reads", TaskFinished).await;
        assert_eq!(status.message(), "Command exited with status 0", "{mount}");
        master.launch_group("pod", vec![task("grouped", script)]).await;
        master.wait_state("grouped", TaskFinished).await;
    }
}
