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
use crate::support::busybox::{BUSYBOX, can_be_had, image, save};
use crate::support::containers::{can_make_namespaces, in_container, output, sandbox};
use crate::support::session::call;
use crate::support::{AgentProcess, FakeMaster, poll, task};

/// A master and an agent that has registered with it, with isolators of the test's own.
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
async fn a_container_finds_nothing_of_its_neighbours_and_the_agent() {
    if !can_make_namespaces() {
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
    assert!(sandbox(work.path(), "thief").join("file").exists(), "its own is the machine's");
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    assert!(!mounts.contains(&root.to_string()), "the machine sees no mounts of containers");
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_of_the_machine_are_as_open_as_was_said() {
    if !can_make_namespaces() {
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
    for (path, why) in [
        (runs.as_path(), "is in a private directory of the agent"),
        (Path::new("/no/such"), "does not exist"),
    ] {
        let id = why.replace(' ', "-");
        let container = json!({ "volumes": [host_path(path, "x", "RW")] });
        master.launch(in_container(task(&id, "true"), &container)).await;
        let status = master.wait_state(&id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ContainerLaunchFailed);
        assert!(status.message().contains(why), "{}", status.message());
    }
    let over_all = json!({ "volumes": [host_path(Path::new("/usr"), "/usr/..", "RO")] });
    let why =
        support::outcome::refusal(&master, in_container(task("all", "true"), &over_all)).await;
    assert!(why.contains("cannot mount a volume at '/'"), "{why}");
}

/// The same for both: what either mounts in there the other finds, too.
fn shared_path(path: &Path, inside: &str) -> Value {
    let mut volume = host_path(path, inside, "RW");
    volume["source"]["host_path"]["mount_propagation"] = json!({ "mode": "BIDIRECTIONAL" });
    volume
}

/// A file system that is gone with the test, and what is mounted in it.
struct Mounted<'a>(&'a Path);

impl<'a> Mounted<'a> {
    fn new(path: &'a Path) -> Self {
        Self::of("tmpfs", path)
    }

    fn of(kind: &str, path: &'a Path) -> Self {
        mount(Some(kind), path, Some(kind), MsFlags::empty(), None::<&str>).expect("mounted");
        Self(path)
    }

    fn spread(&self, how: MsFlags) {
        mount(None::<&str>, self.0, None::<&str>, how, None::<&str>).expect("changed");
    }
}

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = umount2(self.0, MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_mounted_in_a_shared_directory_is_there_for_both() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let host = tempfile::tempdir().expect("a temporary directory");
    let mounted = Mounted::new(host.path());
    let volume = shared_path(host.path(), "both");
    let container = json!({ "volumes": [volume] });
    mounted.spread(MsFlags::MS_PRIVATE);
    master.launch(in_container(task("alone", "true"), &container)).await;
    let status = master.wait_state("alone", TaskFailed).await;
    assert!(status.message().contains("not on a shared mount"), "{}", status.message());
    mounted.spread(MsFlags::MS_SHARED);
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
    poll("what the container has mounted", || {
        host.path().join("theirs/file").exists().then_some(())
    });
    let ours = host.path().join("ours");
    std::fs::create_dir(&ours).expect("made");
    let _ours = Mounted::new(&ours);
    std::fs::write(ours.join("file"), "").expect("written");
    master.wait_state("shares", TaskFinished).await;
    assert!(host.path().join("theirs/file").exists(), "it stays the machine's");
}

/// What we mount in a container is not mounted on the machine, whatever the container's links and volumes are.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_of_a_container_comes_out_by_its_volumes() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let [work, images, host] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "filesystem/linux,namespaces/pid,namespaces/ipc";
    let (master, _agent) = connected_with(work.path(), isolation, &[&registry]).await;
    let mounted = Mounted::new(host.path());
    mounted.spread(MsFlags::MS_SHARED);
    let having = |volumes: Value| {
        let mut container = image("tiny:1");
        container["volumes"] = volumes;
        container
    };
    // its own `/etc/hosts` would be there
    let shares = having(json!([shared_path(host.path(), "/etc")]));
    master.launch(in_container(task("shares", "echo hello > /etc/file"), &shares)).await;
    master.wait_state("shares", TaskFinished).await;
    assert!(host.path().join("file").exists());
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    assert_eq!(mounts.matches(&*host.path().to_string_lossy()).count(), 1, "{mounts}");
    // one of these is a link to the other
    let file = host.path().join("file");
    let twice = ["/bin/sh", "/bin/busybox"].map(|inside| shared_path(&file, inside));
    master.launch(in_container(task("twice", "true"), &having(json!(twice)))).await;
    let status = master.wait_state("twice", TaskFailed).await;
    assert!(status.message().contains("have the same mount point"), "{status:?}");
    // its output goes to its sandbox, whatever it finds there
    let (mesos, secret) = (host.path().join("mnt/mesos"), host.path().join("secret"));
    std::fs::create_dir_all(&mesos).expect("made");
    std::fs::create_dir(&secret).expect("made");
    std::os::unix::fs::symlink("/secret", mesos.join("sandbox")).expect("a link");
    let covers = [(host.path().join("mnt"), "/mnt"), (secret.clone(), "/secret")];
    let covers = covers.map(|(path, inside)| host_path(&path, inside, "RW"));
    master.launch(in_container(task("covers", "echo hello"), &having(json!(covers)))).await;
    master.wait_state("covers", TaskFinished).await;
    assert_eq!(output(work.path(), "covers"), "hello\n");
    assert_eq!(secret.read_dir().expect("a directory").count(), 0);
}

/// By the machine's processes a task would find the files and secrets of its neighbours.
#[tokio::test(flavor = "multi_thread")]
async fn volumes_show_no_processes_but_the_containers_own() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "filesystem/linux,namespaces/pid";
    let (master, _agent) = connected_with(work.path(), isolation, &[&registry]).await;
    // as in a chroot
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
    // Nor does it find others where it is to have its own.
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

/// A fetched archive may hold links where volumes are to be.
#[tokio::test(flavor = "multi_thread")]
async fn links_in_place_of_volumes_are_not_followed() {
    if !can_make_namespaces() {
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

/// Clients name standalone containers, and so choose the path at which one starts.
#[tokio::test(flavor = "multi_thread")]
async fn no_container_starts_in_what_covers_its_sandbox() {
    if !can_make_namespaces() {
        return;
    }
    let [work, machine] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    std::fs::create_dir_all(machine.path().join("closed/open")).expect("made");
    for (path, mode) in [("", 0o755), ("closed", 0o700), ("closed/open", 0o755)] {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        std::fs::set_permissions(machine.path().join(path), mode).expect("changed");
    }
    let (_master, agent) = connected(work.path(), "filesystem/linux").await;
    let covered = work.path().canonicalize().expect("a path").join("containers");
    let covered = covered.to_str().expect("text");
    let launch = json!({
        "command": { "value": "ls", "user": "nobody" },
        "container": { "type": "MESOS", "volumes": [host_path(machine.path(), covered, "RO")] },
    });
    let answer = call(agent.port, "LAUNCH_CONTAINER", &["closed"], launch);
    assert!(answer.text().contains("Permission denied"), "{} {}", answer.status, answer.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_come_by_their_names_and_stay_with_their_task() {
    if !can_make_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let secrets = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(secrets.path().join("db")).expect("made");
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
    poll("the end of what the agent had of it", || {
        let left = std::fs::read_dir(work.path().join("run")).expect("a directory").count();
        (left == 0).then_some(())
    });
    master.launch(with_secrets("guesses", "true", "moon")).await;
    let status = master.wait_state("guesses", TaskFailed).await;
    assert!(status.message().contains("cannot resolve secret 'moon'"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn persistent_volumes_may_be_for_reading_only() {
    if !can_make_namespaces() {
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
