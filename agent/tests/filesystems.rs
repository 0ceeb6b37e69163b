//! Tests of filesystem isolation. Requires root.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use protocol::v1::task_status::Reason;
use serde_json::{Value, json};

use crate::support;
use crate::support::busybox::{BUSYBOX, image, is_available, save};
use crate::support::containers::{can_create_namespaces, in_container, output, sandbox};
use crate::support::session::call;
use crate::support::{AgentProcess, FakeMaster, poll, task};

/// Starts a fake master and a registered agent with the given isolators.
pub(crate) async fn connected(work: &Path, isolation: &str) -> (FakeMaster, AgentProcess) {
    connected_with(work, isolation, &[]).await
}

async fn connected_with(
    work: &Path,
    isolation: &str,
    flags: &[&str],
) -> (FakeMaster, AgentProcess) {
    let isolation = format!("--isolation={isolation}");
    support::connected(work, &[&[isolation.as_str()], flags].concat()).await
}

fn host_path(path: &Path, inside: &str, mode: &str) -> Value {
    let source = json!({ "type": "HOST_PATH", "host_path": { "path": path } });
    json!({ "container_path": inside, "mode": mode, "source": source })
}

#[tokio::test(flavor = "multi_thread")]
async fn other_sandboxes_and_agent_files_are_hidden() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    master.launch(task("neighbour", "echo secret > secret; exec sleep 1000")).await;
    master.wait_state("neighbour", TaskRunning).await;
    poll("the secret", || sandbox(work.path(), "neighbour").join("secret").exists().then_some(()));
    let root = work.path().display();
    let script = format!(
        "find {root} -name secret; find {root} -name agent.redb; find {root} -name spec; \
         touch {root}/x && echo written; echo mine > file; cat file"
    );
    master.launch(task("thief", &script)).await;
    master.wait_state("thief", TaskFinished).await;
    assert_eq!(output(work.path(), "thief"), "mine\n");
    assert!(sandbox(work.path(), "thief").join("file").exists(), "the sandbox is on the host");
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    assert!(!mounts.contains(&root.to_string()), "container mounts are invisible on the host");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_path_volumes_honor_their_mode() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let host = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(host.path().join("word"), "hello\n").expect("written");
    let volumes = [
        host_path(host.path(), "closed", "RO"),
        host_path(&host.path().join("word"), "deep/word", "RO"),
        host_path(host.path(), "/mnt", "RW"),
    ];
    let script = "cat closed/word deep/word; touch closed/x && exit 1; echo x > deep/word && exit 2; \
                  echo new > /mnt/new; cat closed/new";
    let container = json!({ "volumes": volumes });
    master.launch(in_container(task("reads", script), &container)).await;
    let status = master.wait_state("reads", TaskFinished).await;
    assert_eq!(output(work.path(), "reads"), "hello\nhello\nnew\n", "{}", status.message());
    assert!(host.path().join("new").exists() && !Path::new("/mnt/new").exists());
    let runs = work.path().join("slaves");
    for (path, cause) in [
        (runs.as_path(), "is in a private directory of the agent"),
        (Path::new("/no/such"), "does not exist"),
    ] {
        let id = cause.replace(' ', "-");
        let container = json!({ "volumes": [host_path(path, "x", "RW")] });
        master.launch(in_container(task(&id, "true"), &container)).await;
        let status = master.wait_state(&id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ContainerLaunchFailed);
        assert!(status.message().contains(cause), "{}", status.message());
    }
    let over_all = json!({ "volumes": [host_path(Path::new("/usr"), "/usr/..", "RO")] });
    let cause =
        support::outcome::launch_error(&master, in_container(task("all", "true"), &over_all)).await;
    assert!(cause.contains("cannot mount a volume at '/'"), "{cause}");
}

/// Builds a host path volume with bidirectional mount propagation.
fn shared_path(path: &Path, inside: &str) -> Value {
    let mut volume = host_path(path, inside, "RW");
    volume["source"]["host_path"]["mount_propagation"] = json!({ "mode": "BIDIRECTIONAL" });
    volume
}

/// A mount that is detached, with its submounts, on drop.
struct Mounted<'a>(&'a Path);

impl<'a> Mounted<'a> {
    fn new(path: &'a Path) -> Self {
        Self::of("tmpfs", path)
    }

    fn of(kind: &str, path: &'a Path) -> Self {
        mount(Some(kind), path, Some(kind), MsFlags::empty(), None::<&str>).expect("mounted");
        Self(path)
    }

    fn set_propagation(&self, how: MsFlags) {
        mount(None::<&str>, self.0, None::<&str>, how, None::<&str>).expect("changed");
    }
}

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = umount2(self.0, MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bidirectional_propagation_shares_mounts_with_the_host() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let host = tempfile::tempdir().expect("a temporary directory");
    let mounted = Mounted::new(host.path());
    let volume = shared_path(host.path(), "both");
    let container = json!({ "volumes": [volume] });
    mounted.set_propagation(MsFlags::MS_PRIVATE);
    master.launch(in_container(task("alone", "true"), &container)).await;
    let status = master.wait_state("alone", TaskFailed).await;
    assert!(status.message().contains("not on a shared mount"), "{}", status.message());
    mounted.set_propagation(MsFlags::MS_SHARED);
    let nested = json!({ "volumes": [host_path(host.path(), "both/own", "RW"), volume] });
    master.launch(in_container(task("nested", "true"), &nested)).await;
    let status = master.wait_state("nested", TaskFailed).await;
    assert!(
        status.message().contains("volume 'both/own' would be mounted inside it"),
        "{status:?}"
    );
    let script = "mkdir both/theirs && mount -t tmpfs none both/theirs && touch both/theirs/file; \
                  while [ ! -e both/ours/file ]; do sleep 0.01; done";
    master.launch(in_container(task("shares", script), &container)).await;
    poll("the container's mount", || host.path().join("theirs/file").exists().then_some(()));
    let ours = host.path().join("ours");
    std::fs::create_dir(&ours).expect("created");
    let _ours = Mounted::new(&ours);
    std::fs::write(ours.join("file"), "").expect("written");
    master.wait_state("shares", TaskFinished).await;
    assert!(host.path().join("theirs/file").exists(), "the mount stays on the host");
}

/// Mounts made for a container never propagate to the host, whatever its symlinks and volumes are.
#[tokio::test(flavor = "multi_thread")]
async fn container_mounts_do_not_leak_through_volumes() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images, host] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "filesystem/linux,namespaces/pid,namespaces/ipc";
    let (master, _agent) = connected_with(work.path(), isolation, &[&registry]).await;
    let mounted = Mounted::new(host.path());
    mounted.set_propagation(MsFlags::MS_SHARED);
    let having = |volumes: Value| {
        let mut container = image("tiny:1");
        container["volumes"] = volumes;
        container
    };
    // The container's `/etc/hosts` would be mounted here.
    let shares = having(json!([shared_path(host.path(), "/etc")]));
    master.launch(in_container(task("shares", "echo hello > /etc/file"), &shares)).await;
    master.wait_state("shares", TaskFinished).await;
    assert!(host.path().join("file").exists());
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    assert_eq!(mounts.matches(&*host.path().to_string_lossy()).count(), 1, "{mounts}");
    // One of these is a symlink to the other.
    let file = host.path().join("file");
    let twice = ["/bin/sh", "/bin/busybox"].map(|inside| shared_path(&file, inside));
    master.launch(in_container(task("twice", "true"), &having(json!(twice)))).await;
    let status = master.wait_state("twice", TaskFailed).await;
    assert!(status.message().contains("have the same mount point"), "{status:?}");
    // Output goes to the sandbox, even if a volume covers its path.
    let (mesos, secret) = (host.path().join("mnt/mesos"), host.path().join("secret"));
    std::fs::create_dir_all(&mesos).expect("created");
    std::fs::create_dir(&secret).expect("created");
    std::os::unix::fs::symlink("/secret", mesos.join("sandbox")).expect("a link");
    let covers = [(host.path().join("mnt"), "/mnt"), (secret.clone(), "/secret")];
    let covers = covers.map(|(path, inside)| host_path(&path, inside, "RW"));
    master.launch(in_container(task("covers", "echo hello"), &having(json!(covers)))).await;
    master.wait_state("covers", TaskFinished).await;
    assert_eq!(output(work.path(), "covers"), "hello\n");
    assert_eq!(secret.read_dir().expect("a directory").count(), 0);
}

/// The host's `/proc` would expose the files and secrets of other tasks.
#[tokio::test(flavor = "multi_thread")]
async fn volumes_do_not_expose_host_processes() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "filesystem/linux,namespaces/pid";
    let (master, _agent) = connected_with(work.path(), isolation, &[&registry]).await;
    // A second procfs mount, as in a chroot.
    let jail = tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir();
    let jail = Mounted::of("proc", jail.as_ref().expect("a directory").path());
    let script = "for it in processes machine/proc machine$JAIL; do
                    read pid rest < $MESOS_SANDBOX/$it/self/stat && [ $pid = $$ ] || exit 1
                  done
                  ! [ -d $JAIL ] || { read pid rest < $JAIL/self/stat && [ $pid = $$ ]; }";
    let script = format!("JAIL={}; {script}", jail.0.display());
    let volumes = [("/proc", "processes"), ("/", "machine")]
        .map(|(of, at)| host_path(Path::new(of), at, "RO"));
    for (id, mut container) in [("plain", json!({})), ("image", image("tiny:1"))] {
        container["volumes"] = json!(volumes);
        master.launch(in_container(task(id, &script), &container)).await;
        master.wait_state(id, TaskFinished).await;
    }
    // A volume cannot replace the container's own `/proc` either.
    let mut container = image("tiny:1");
    container["volumes"] = json!([host_path(Path::new("/proc"), "/proc", "RO")]);
    let script = "read pid rest < /proc/self/stat && [ $pid = $$ ]";
    master.launch(in_container(task("covers", script), &container)).await;
    master.wait_state("covers", TaskFinished).await;
    let refused =
        [host_path(Path::new("/proc/1"), "x", "RO"), shared_path(Path::new("/proc"), "x")];
    for (number, volume) in refused.into_iter().enumerate() {
        let container = json!({ "volumes": [volume] });
        master.launch(in_container(task(&number.to_string(), "true"), &container)).await;
        let status = master.wait_state(&number.to_string(), TaskFailed).await;
        assert!(status.message().contains("host processes"), "{}", status.message());
    }
}

/// A fetched archive may contain symlinks at volume mount points.
#[tokio::test(flavor = "multi_thread")]
async fn symlinks_at_mount_points_are_not_followed() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let host = tempfile::tempdir().expect("a temporary directory");
    let archive = host.path().join("links.tar");
    std::os::unix::fs::symlink("/etc", host.path().join("data")).expect("a link");
    let directory = host.path().to_str().expect("a path");
    let packed = std::process::Command::new("tar")
        .args(["-C", directory, "-cf", archive.to_str().expect("a path"), "data"])
        .status();
    assert!(packed.expect("tar").success());
    let volumes = json!({ "volumes": [host_path(host.path(), "data", "RW")] });
    let mut task = in_container(task("links", "ls /etc/links.tar"), &volumes);
    let uri = v1::command_info::Uri { value: archive.display().to_string(), ..Default::default() };
    task.command.as_mut().expect("a command").uris.push(uri);
    master.launch(task).await;
    let status = master.wait_state("links", TaskFailed).await;
    assert_ne!(
        status.reason(),
        Reason::CommandExecutorFailed,
        "it never ran: {}",
        status.message()
    );
}

/// Clients name standalone containers, and so choose their working directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_over_the_sandbox_does_not_bypass_permissions() {
    if !can_create_namespaces() {
        return;
    }
    let [work, host] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    std::fs::create_dir_all(host.path().join("closed/open")).expect("created");
    for (path, mode) in [("", 0o755), ("closed", 0o700), ("closed/open", 0o755)] {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        std::fs::set_permissions(host.path().join(path), mode).expect("changed");
    }
    let (_master, agent) = connected(work.path(), "filesystem/linux").await;
    let covered = work.path().canonicalize().expect("a path").join("containers");
    let covered = covered.to_str().expect("text");
    let launch = json!({
        "command": { "value": "ls", "user": "nobody" },
        "container": { "type": "MESOS", "volumes": [host_path(host.path(), covered, "RO")] },
    });
    let response = call(agent.port, "LAUNCH_CONTAINER", &["closed"], launch);
    assert!(
        response.text().contains("Permission denied"),
        "{} {}",
        response.status,
        response.text()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_resolved_by_name_and_removed_with_their_task() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let secrets = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(secrets.path().join("db")).expect("created");
    std::fs::write(secrets.path().join("db/password"), "hunter2").expect("written");
    let resolver = format!("--secret_resolver={}", secrets.path().display());
    let (master, _agent) = connected_with(work.path(), "filesystem/linux", &[&resolver]).await;
    let named = |name: &str| json!({ "type": "REFERENCE", "reference": { "name": name, "key": "password" } });
    let with_secrets = |id: &str, script: &str, name: &str| {
        let source = json!({ "type": "SECRET", "secret": named(name) });
        let volume = json!({ "container_path": "deep/token", "mode": "RO", "source": source });
        let mut task = in_container(task(id, script), &json!({ "volumes": [volume] }));
        let variable = json!({ "name": "PASSWORD", "type": "SECRET", "secret": named(name) });
        let environment = json!({ "variables": [variable] }).to_string();
        let environment = protocol::json::from_slice(environment.as_bytes());
        let command = task.command.as_mut().expect("a command");
        command.environment = Some(environment.expect("an environment"));
        command.user = Some("nobody".to_owned());
        task
    };
    let script = "echo $PASSWORD $(cat deep/token); echo x > deep/token && exit 1; exit 0";
    master.launch(with_secrets("knows", script, "db")).await;
    master.wait_state("knows", TaskFinished).await;
    assert_eq!(output(work.path(), "knows"), "hunter2 hunter2\n");
    let left = std::fs::metadata(sandbox(work.path(), "knows").join("deep/token"));
    assert_eq!(left.expect("a place for it").len(), 0);
    poll("removal of the runtime directory", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("a directory").count();
        (left == 0).then_some(())
    });
    master.launch(with_secrets("guesses", "true", "moon")).await;
    let status = master.wait_state("guesses", TaskFailed).await;
    assert!(status.message().contains("cannot resolve secret 'moon'"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn persistent_volumes_can_be_read_only() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let using = |id: &str, script: &str, mode: &str| {
        let volume = json!({
            "name": "disk",
            "type": "SCALAR",
            "scalar": { "value": 8 },
            "reservations": [{ "type": "DYNAMIC", "role": "r" }],
            "disk": {
                "persistence": { "id": "v" },
                "volume": { "container_path": "data", "mode": mode },
            },
        });
        let volume = protocol::json::from_slice(volume.to_string().as_bytes());
        let mut task = task(id, script);
        task.resources.push(volume.expect("a volume"));
        task
    };
    master.launch(using("writes", "echo hello > data/word", "RW")).await;
    master.wait_state("writes", TaskFinished).await;
    let mut reader = using("reads", "cat data/word; echo x > data/word && exit 1; exit 0", "RO");
    reader.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    master.launch(reader).await;
    master.wait_state("reads", TaskFinished).await;
    assert_eq!(output(work.path(), "reads"), "hello\n");
    let owner = std::os::unix::fs::MetadataExt::uid;
    let volume = work.path().join("volumes/roles/r/v").metadata().expect("a volume");
    assert_eq!(owner(&volume), 0, "it is not the reader's");
}
