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
use crate::support::containers::{can_make_namespaces, in_container, output, sandbox};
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

/// As scripts do that hold a lock for their agent.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_find_nothing_open_that_the_agent_was_given() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let mut given = tempfile::NamedTempFile::new().expect("a file");
    std::io::Write::write_all(&mut given, b"secret").expect("written");
    fcntl(given.as_file(), FcntlArg::F_SETFD(FdFlag::empty())).expect("left open for programs");
    let (master, _agent) = connected(work.path(), &[]).await;
    let script = format!("ls -l /proc/self/fd | grep {} && exit 1; exit 0", given.path().display());
    master.launch(task("looks", &script)).await;
    master.wait_state("looks", TaskFinished).await;
}

/// What the kernel says of a task's rights, in the order of these names.
const RIGHTS: &str = "for name in CapEff CapBnd NoNewPrivs Seccomp; do \
                      sed -n \"s/^$name:\\s*0*//p\" /proc/self/status; done | tr '\\n' ' '; echo";

#[tokio::test(flavor = "multi_thread")]
async fn containers_have_the_capabilities_that_they_ask_for() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bounding = r#"--bounding_capabilities={"capabilities":["CHOWN","NET_RAW"]}"#;
    let (master, _agent) =
        connected(work.path(), &["--isolation=linux/capabilities", bounding]).await;
    let net_raw = with_capabilities(&["NET_RAW"]);
    let root = format!("{RIGHTS}; touch file; chown nobody file && exit 1; exit 0");
    master.launch(in_container(task("root", &root), &net_raw)).await;
    master.wait_state("root", TaskFinished).await;
    assert_eq!(output(work.path(), "root"), "2000 2000   \n");
    master.launch(as_nobody(in_container(task("nobody", RIGHTS), &net_raw))).await;
    master.wait_state("nobody", TaskFinished).await;
    assert_eq!(output(work.path(), "nobody"), "2000 2001   \n");
    master.launch(as_nobody(task("plain", RIGHTS))).await;
    master.wait_state("plain", TaskFinished).await;
    assert_eq!(output(work.path(), "plain"), " 2001   \n");
    master.launch(in_container(task("greedy", "true"), &with_capabilities(&["SYS_ADMIN"]))).await;
    let status = master.wait_state("greedy", TaskFailed).await;
    assert!(status.message().contains("CAP_SYS_ADMIN"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn system_calls_are_those_of_the_profile() {
    if !can_make_namespaces() {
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
    // FS_IOC_SETFLAGS and FS_IOC_FSSETXATTR take files out of what limits their space. The kernel reads half of the number.
    let [flags, project] = [0x4008_6602_u64, 0x401c_5820].map(|number| number | 1 << 40);
    let leave = format!(
        "perl -e 'open F, \"<\", \".\"; $x = \"\\0\" x 28; for ({flags}, {project}) {{ \
         syscall({}, fileno(F), $_, $x); exit 0 if $! != 1 }} exit 1'",
        libc::SYS_ioctl
    );
    let script = format!("{RIGHTS}; unshare --user true && exit 1; {leave} && exit 2; mkdir x");
    master.launch(as_nobody(task("default", &script))).await;
    master.wait_state("default", TaskFinished).await;
    let said = output(work.path(), "default");
    assert!(said.ends_with(" 1 2 \n"), "{said}");
    let named = |seccomp: Value| json!({ "linux_info": { "seccomp": seccomp } });
    let script = "LC_ALL=C mkdir x 2>&1; exec true";
    let own = named(json!({ "profile_name": "no-mkdir" }));
    master.launch(in_container(task("own", script), &own)).await;
    master.wait_state("own", TaskFinished).await;
    let said = output(work.path(), "own");
    assert!(said.contains("No space left on device"), "{said}");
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

/// Puts a program of root's into a directory, with the setuid bit. Tells where it is.
fn setuid(directory: &Path, name: &str) -> String {
    let program = directory.join(name);
    std::fs::copy(Path::new("/usr/bin").join(name), &program).expect("copied");
    for (path, mode) in [(directory, 0o755), (&program, 0o4755)] {
        std::fs::set_permissions(path, Permissions::from_mode(mode)).expect("permitted");
    }
    program.display().to_string()
}

/// The words that have such a program say who runs it.
fn ask_as_root(directory: &Path) -> String {
    format!("{} -u", setuid(directory, "id"))
}

#[tokio::test(flavor = "multi_thread")]
async fn setuid_programs_give_nothing_away() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir().expect("a temporary directory");
    let script = ask_as_root(programs.path());
    for (isolation, is_root) in [("posix/cpu", true), ("linux/nnp", false)] {
        let flag = format!("--isolation={isolation}");
        let work = work.path().join(isolation);
        let (master, _agent) = connected(&work, &[&flag]).await;
        master.launch(as_nobody(task("id", &script))).await;
        master.wait_state("id", TaskFinished).await;
        assert_eq!(output(&work, "id") == "0\n", is_root, "{isolation}");
    }
}

/// They make a task root as elsewhere, to whom the machine's files are read-only, too.
#[tokio::test(flavor = "multi_thread")]
async fn setuid_programs_open_nothing_that_is_strictly_closed() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir_in("/var/lib").expect("a temporary directory");
    let ask = ask_as_root(programs.path());
    let touch = setuid(programs.path(), "touch");
    let script = format!("{ask}; {touch} {touch}.made 2>&1 | grep -c Read-only");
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

/// Who enters a container as another user has that one's rights, a sandbox of his own, and no way to more (gaps 68).
#[tokio::test(flavor = "multi_thread")]
async fn guests_of_another_user_have_the_rights_of_that_one() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let programs = tempfile::tempdir().expect("a temporary directory");
    let ask = ask_as_root(programs.path());
    let nobody = User::from_name("nobody").expect("users").expect("nobody").uid;
    let bounding = r#"--bounding_capabilities={"capabilities":["CHOWN","NET_RAW"]}"#;
    let (master, agent) =
        connected(work.path(), &["--isolation=linux/capabilities", bounding]).await;
    let variables = json!({ "variables": [{ "name": "WORD", "value": "its host's" }] });
    let variables = protocol::json::from_slice::<v1::Environment>(variables.to_string().as_bytes());
    let mut host = task("root", "exec sleep 1000");
    host.command.as_mut().expect("a command").environment = Some(variables.expect("variables"));
    master.launch(host.clone()).await;
    host.task_id.value = "nobody".to_owned();
    master.launch(as_nobody(host)).await;
    let mut ids = Vec::new();
    for host in ["root", "nobody"] {
        let status = master.wait_state(host, TaskRunning).await;
        let id = status.container_status.and_then(|status| status.container_id);
        ids.push(id.expect("a container").value);
    }
    let script = format!("{RIGHTS}; {ask}; echo $WORD");
    for (host, user, expected) in [
        (&ids[0], "root", "2001 2001   \n0\nits host's\n".to_owned()),
        (&ids[0], "nobody", format!(" 2001 1  \n{nobody}\nits host's\n")),
        (&ids[1], "root", "2001 2001   \n0\n\n".to_owned()),
        (&ids[1], "nobody", " 2001   \n0\nits host's\n".to_owned()),
    ] {
        assert_eq!(Output::of_user(agent.port, &[host, user], user, &script), expected);
    }
    let script = format!("[ $({ask}) = {nobody} ] && touch mine");
    let launch = json!({ "command": { "value": script, "user": "nobody" } });
    let launched = call(agent.port, "LAUNCH_CONTAINER", &[&ids[0], "nested"], launch);
    assert_eq!(launched.status, 200, "{}", launched.text());
    assert_eq!(wait(agent.port, &[&ids[0], "nested"]), Some(0));
}

/// What runs as root beside a container takes no orders from the variables of its task: here for the loader of programs, to
/// write to a file.
#[tokio::test(flavor = "multi_thread")]
async fn no_program_of_the_agent_listens_to_a_tasks_environment() {
    if !can_make_namespaces() {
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

/// Has a command bring these, and run as this user.
fn fetching(mut task: v1::TaskInfo, user: &str, uris: &Value) -> v1::TaskInfo {
    let fetches = json!({ "uris": uris }).to_string();
    let fetches = protocol::json::from_slice::<v1::CommandInfo>(fetches.as_bytes());
    let executors = task.executor.as_mut().and_then(|executor| executor.command.as_mut());
    let command = executors.or(task.command.as_mut()).expect("a command");
    command.uris = fetches.expect("URIs").uris;
    command.user = Some(user.to_owned());
    task
}

/// A directory that everybody may read, with an archive and its content, a file.
fn public_files() -> (tempfile::TempDir, [PathBuf; 2]) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::set_permissions(&directory, Permissions::from_mode(0o755)).expect("permitted");
    let files = ["file", "file.tar"].map(|name| directory.path().join(name));
    std::fs::write(&files[0], "new").expect("written");
    let mut archive = tar::Builder::new(File::create(&files[1]).expect("made"));
    archive.append_path_with_name(&files[0], "file").expect("packed");
    archive.finish().expect("packed");
    (directory, files)
}

/// What is fetched may bring links, and another URI's file may be meant to go through them.
#[tokio::test(flavor = "multi_thread")]
async fn no_link_leads_what_is_fetched_out_of_the_sandbox() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let roots = tempfile::tempdir().expect("a temporary directory");
    let victim = roots.path().join("victim");
    std::fs::write(&victim, "old").expect("written");
    let (directory, [file, archive]) = public_files();
    let link = directory.path().join("link.tar");
    let mut links = tar::Builder::new(File::create(&link).expect("made"));
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    links.append_link(&mut header, "d", roots.path()).expect("packed");
    links.finish().expect("packed");
    let through = |uri: &Value| json!([{ "value": link }, uri]);
    let ways = [
        json!({ "value": file, "output_file": "d/victim" }),
        json!({ "value": file, "output_file": "d/victim", "cache": true }),
        json!({ "value": file, "output_file": "d/victim", "executable": true }),
        json!({ "value": file, "output_file": "d/new/file" }),
        json!({ "value": archive, "output_file": "d/file.tar" }),
    ];
    let (master, _agent) = connected(work.path(), &[]).await;
    master.launch(fetching(custom("custom", "exit 0"), "nobody", &through(&ways[0]))).await;
    let mut ids = vec!["custom".to_owned()];
    for (number, way) in ways.iter().enumerate() {
        for user in ["root", "nobody"] {
            ids.push(format!("{user}-{number}"));
            let id = ids.last().expect("an id");
            master.launch(fetching(task(id, "true"), user, &through(way))).await;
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

/// Tasks put links into volumes, and later ones find them there.
#[tokio::test(flavor = "multi_thread")]
async fn no_link_leads_out_of_a_volume() {
    if !can_make_namespaces() {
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
    let beside = json!({ "value": file, "output_file": "deep/file" }).to_string();
    let beside = protocol::json::from_slice(beside.as_bytes()).expect("a URI");
    plants.command.as_mut().expect("a command").uris.push(beside);
    master.launch(plants).await;
    master.wait_state("plants", TaskFinished).await;
    assert_eq!(output(&work, "plants"), "newnew");
    master.launch(using("fetches", "true", "deep/data/l/file")).await;
    let mut places = using("places", "true", "file");
    places.resources.push(volume("w", "deep/data/l/volume"));
    master.launch(places).await;
    for (id, why) in [("fetches", "cannot fetch"), ("places", "cannot create volume")] {
        let status = master.wait_state(id, TaskFailed).await;
        assert!(status.message().contains(why), "{}", status.message());
    }
    assert_eq!(std::fs::read_dir(&roots).expect("a directory").count(), 0);
}

/// Not what everybody might read if it were elsewhere.
#[tokio::test(flavor = "multi_thread")]
async fn users_fetch_nothing_from_directories_that_are_closed_to_them() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (directory, [file, archive]) = public_files();
    std::fs::set_permissions(&directory, Permissions::from_mode(0o700)).expect("permitted");
    let ways = [
        json!({ "value": file }),
        json!({ "value": file, "cache": true }),
        json!({ "value": file, "executable": true }),
        json!({ "value": archive }),
    ];
    let (master, _agent) = connected(work.path(), &[]).await;
    master.launch(fetching(custom("custom", "exit 0"), "nobody", &json!([ways[0]]))).await;
    let status = master.wait_state("custom", TaskFailed).await;
    assert!(status.message().contains("cannot fetch"), "{}", status.message());
    for (number, way) in ways.iter().enumerate() {
        for (user, expected) in [("root", TaskFinished), ("nobody", TaskFailed)] {
            let id = format!("{user}-{number}");
            master.launch(fetching(task(&id, "grep new file"), user, &json!([way]))).await;
            let status = master.wait_state(&id, expected).await;
            let is_refused = status.message().contains("cannot fetch");
            assert_eq!(is_refused, user == "nobody", "{}", status.message());
        }
    }
}

/// On cgroups of either kind, where the machine has them mounted.
#[tokio::test(flavor = "multi_thread")]
async fn devices_are_closed_to_root_too() {
    let mounts = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
    let has_devices = |mount: &&str| {
        let has = |file| Path::new(mount).join(file).exists();
        has("devices/tasks") || has("cgroup.controllers")
    };
    let mounts: Vec<&str> = mounts.into_iter().filter(has_devices).collect();
    if !can_make_namespaces() || mounts.is_empty() {
        support::skip("requires root and cgroups");
        return;
    }
    for mount in mounts {
        let work = tempfile::tempdir().expect("a temporary directory");
        let hierarchy = format!("--cgroups-hierarchy={mount}");
        let flags = ["--isolation=cgroups/devices", &hierarchy];
        let (master, _agent) = connected(work.path(), &flags).await;
        // the kernel's log, which root reads as it likes
        let script = "mknod kmsg c 1 11 || exit 1; head -c 1 /dev/zero > /dev/null || exit 2; \
                      dd if=kmsg of=/dev/null count=1 iflag=nonblock && exit 3; exit 0";
        master.launch(task("reads", script)).await;
        let status = master.wait_state("reads", TaskFinished).await;
        assert_eq!(status.message(), "Command exited with status 0", "{mount}");
        master.launch_group("pod", vec![task("grouped", script)]).await;
        master.wait_state("grouped", TaskFinished).await;
    }
}
