//! The runner: a process that runs a check command or a hook in a container's namespaces and cgroups, with the
//! container's privileges.
//!
//! The [fork server](crate::fork_server) starts it with the agent's socket as standard input, and the command's output as
//! standard output. The agent sends a [`Request`] as one line, and receives the exit status in the shell's convention as one
//! byte. After a success, it can send another byte to repeat the command. A runner that cannot do that exits instead.
//!
//! The command's descendants are killed when it exits, or when the socket closes because the agent has timed out or died.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_model::error_text::error_chain;
use agent_model::launch::Process;
use agent_sys::passwd;
use agent_sys::process::{self, ProcessExt};
use agent_sys::root::Root;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::prctl::{set_child_subreaper, set_name};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::stat::fstat;
use nix::unistd::{Pid, dup2_stderr, dup2_stdin, setpgid};
use serde::{Deserialize, Serialize};

use crate::cgroups::tree::Tree;
use crate::container::failure::context;
use crate::container::program::join_new_keyring;
use crate::container::spec::{Inode, Spec, inode, nest_cgroup};
use crate::container::starter::{NOT_RUN, Starter, print_failure, wait_readable};
use crate::container::{namespaces, process_tree, streams};
use crate::runtime_directory::RuntimeDirectory;

/// The process name of a runner and of its forks, which have the command line of a shim.
pub const NAME: &CStr = c"mesolith-exec";
/// How long a reaper may take to collect the killed descendants of a check.
const REAPER_TIMEOUT: Duration = Duration::from_secs(5);

/// A command to run in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The container's runtime directory.
    pub directory: OsString,
    /// The program, followed by its complete argv.
    pub words: Vec<String>,
    pub environment: BTreeMap<String, String>,
    /// Set for a hook, whose background processes stay in a Docker container.
    pub hook: Option<HookSettings>,
}

/// What a hook overrides of its container's settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookSettings {
    /// `USER[:GROUP]`.
    pub user: Option<String>,
    pub working_directory: Option<String>,
}

/// Serves the agent as a runner.
pub(crate) fn serve() -> io::Result<()> {
    setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
    dup2_stderr(io::stdout())?;
    let mut agent = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut line = String::new();
    BufReader::new(&agent).read_line(&mut line)?;
    let request: Request = serde_json::from_str(&line)?;
    let is_check = request.hook.is_none();
    let status = run(request, &agent, is_check);
    let responded = agent.write_all(status.as_slice());
    if is_check || status.is_none() {
        kill_process_group()?;
    }
    responded
}

/// Kills this process, and the orphans in a PID namespace that no cgroup identifies.
fn kill_process_group() -> nix::Result<()> {
    kill(Pid::from_raw(0), Signal::SIGKILL)
}

/// Runs a command for as long as it can be repeated, and cleans up. Returns the last status, unless there is none to send.
fn run(request: Request, agent: &File, may_repeat: bool) -> Option<u8> {
    let status = Runner::new(request, agent).and_then(|runner| {
        let (status, tree) = (runner.run(may_repeat), runner.spec.tree.as_ref());
        if runner.keeps_orphans
            && let (Ok(Some(_)), Some(tree)) = (&status, tree)
        {
            tree.release();
        }
        process_tree::kill_and_reap_all(tree);
        tree.map_or(Ok(()), Tree::remove).map_err(|error| error.to_string())?;
        status
    });
    status.unwrap_or_else(|failure| {
        print_failure(&failure);
        Some(NOT_RUN)
    })
}

/// A process that is set up for one command.
struct Runner<'a> {
    spec: Spec,
    /// The container's init process.
    first: Process,
    agent: &'a File,
    /// Receives SIGCHLD.
    exits: SignalFd,
    keeps_orphans: bool,
    /// Whether the command runs below a reaper inside the PID namespace. Killed processes would otherwise become zombie
    /// children of the container's program.
    has_reaper: bool,
}

impl<'a> Runner<'a> {
    fn new(request: Request, agent: &'a File) -> Result<Self, String> {
        let Request { directory, words, environment, hook } = request;
        let _ = set_name(NAME);
        join_new_keyring();
        let directory = RuntimeDirectory(directory.into());
        let mut spec =
            directory.read_spec().map_err(context("cannot read the container's spec"))?;
        spec.find_sandbox();
        let first = directory.started().map_err(context("cannot find the container's process"))?;
        let first = first.ok_or("the container is not running")?;
        let mut words = words.into_iter();
        spec.program = words.next();
        spec.arguments = words.collect();
        spec.environment = environment.into_iter().collect();
        let keeps_orphans = spec.adopts_orphans() && hook.is_some();
        if let Some(settings) = hook {
            apply_hook_settings(&mut spec, settings, first)?;
        }
        dup2_stdin(streams::open_null(&spec)?).map_err(context("cannot redirect stdin"))?;
        if let Some(user) = &spec.user
            && fstat(io::stdout()).is_ok_and(|it| it.st_mode & libc::S_IFMT == libc::S_IFIFO)
        {
            // Lets the user open the agent's pipe by name, as `/dev/stderr`.
            fchown(io::stdout(), Some(user.user), None)
                .map_err(context("cannot change the owner of the standard streams"))?;
        }
        set_child_subreaper(true).map_err(context("cannot become a subreaper"))?;
        let mut mask = SigSet::empty();
        mask.add(Signal::SIGCHLD);
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let exits = mask.thread_block().and_then(|()| SignalFd::with_flags(&mask, flags));
        let exits = exits.map_err(context("cannot watch for exits"))?;
        let has_reaper = !keeps_orphans
            && spec.has_own_pids
            && spec.docker.as_ref().is_some_and(|it| !it.has_init);
        Ok(Self { spec: track_descendants(spec)?, first, agent, exits, keeps_orphans, has_reaper })
    }

    /// Runs the command, and repeats it for the agent while it succeeds and leaves no process.
    fn run(&self, may_repeat: bool) -> Result<Option<u8>, String> {
        let (spec, mut agent) = (&self.spec, self.agent);
        let joined = may_repeat.then(|| Joined::of(spec, self.first)).flatten();
        let mut starter = Starter::new(spec, self.first, self.has_reaper)?;
        let command = starter.start(spec, agent.as_fd(), joined.is_none())?;
        let mut status = self.wait(command, &starter)?;
        let Some(joined) = joined else { return Ok(status) };
        while status == Some(0) && spec.tree.as_ref().is_some_and(Tree::is_empty) {
            let is_repeated = agent.write_all(&[0]).is_ok()
                && wait_readable([agent.as_fd(), joined.exited.as_fd()]) == Ok([true, false])
                && agent.read_exact(&mut [0]).is_ok()
                && joined.is_current(self, starter.pid)
                // The last run may have made the shared pipe non-blocking.
                && fcntl(io::stdout(), FcntlArg::F_SETFL(OFlag::empty())).is_ok();
            let command = is_repeated.then(|| starter.start(spec, agent.as_fd(), false));
            // Without a response, the agent uses a new runner. So only that one's failure counts.
            let Some(Ok(command)) = command else { return Ok(None) };
            status = self.wait(command, &starter)?;
        }
        Ok(status)
    }

    /// Waits until the command exits or the agent closes its end. Returns the status in the first case.
    fn wait(&self, command: Pid, starter: &Starter) -> Result<Option<u8>, String> {
        loop {
            let descriptors = [self.agent.as_fd(), starter.leftovers.as_fd(), self.exits.as_fd()];
            let [is_cancelled, has_leftovers, _] = wait_readable(descriptors)?;
            // SIGCHLD is pending at most once.
            let _ = self.exits.read_signal();
            let mut status = process_tree::reap(Some(command)).status;
            if status.is_none() && !is_cancelled && !has_leftovers {
                continue;
            }
            if self.has_reaper {
                // The status of a killed reaper is not the command's.
                status = status.or_else(|| kill_below(command)).filter(|it| libc::WIFEXITED(*it));
            }
            return Ok(status.filter(|_| !is_cancelled).map(process_tree::shell_status));
        }
    }
}

/// What a helper has joined. It is reused only while a new one would join the same.
struct Joined {
    /// The pidfd of the container's init process. The helper must not keep a terminated container's mounts busy.
    exited: OwnedFd,
    namespaces: Vec<Option<u64>>,
}

impl Joined {
    /// Returns `None` if the helper must not stay: the container could see it, or it would count towards its limit.
    fn of(spec: &Spec, first: Process) -> Option<Self> {
        let limits_processes = spec.limits.iter().any(|it| it.resource == libc::RLIMIT_NPROC);
        if !spec.has_own_pids || spec.tree.is_none() || limits_processes {
            return None;
        }
        Some(Self { exited: first.open().ok()??, namespaces: namespaces::identify(first) })
    }

    fn is_current(&self, runner: &Runner<'_>, helper: Pid) -> bool {
        let entered = || -> Option<Inode> {
            let found = std::fs::metadata(format!("/proc/{helper}/cwd")).ok()?;
            Some((found.dev(), found.ino()))
        };
        let named = Root::open(Path::new(&format!("/proc/{helper}/root")))
            .ok()
            .and_then(|root| inode(root.find(runner.spec.start(), OFlag::O_PATH).ok()?));
        named.is_some()
            && named == entered()
            && namespaces::identify(runner.first) == self.namespaces
    }
}

/// Applies a hook's settings. Only a task that could have chosen them for its own program may set them.
fn apply_hook_settings(
    spec: &mut Spec,
    settings: HookSettings,
    first: Process,
) -> Result<(), String> {
    let HookSettings { user, working_directory } = settings;
    if spec.docker.is_some() && working_directory.is_some() {
        spec.working_directory = working_directory.map(PathBuf::from);
    }
    let Some(name) = user else { return Ok(()) };
    let Some(docker) = spec.docker.as_ref().filter(|it| it.has_root_authority) else {
        return Err("a hook's user requires the task user root, or --docker-user=image".to_owned());
    };
    // An image need not have `/etc/passwd`.
    let name = if name == "root" { "0" } else { name.as_str() };
    let root = Root::open(Path::new(&format!("/proc/{}/root", first.pid)));
    let root = root.map_err(context("cannot open the container's root"))?;
    let user = passwd::add_groups(passwd::look_up(name, &root)?, &docker.added_groups, &root)?;
    if let Some(capabilities) = &mut spec.capabilities {
        capabilities.effective = if user.user == 0 { capabilities.bounding } else { 0 };
    }
    spec.user = Some(user);
    Ok(())
}

/// Tracks the command's descendants. Orphans are reparented to this process, except in a PID namespace, where they go
/// to its init and only a cgroup identifies them. The cgroup's name is not a valid container id.
fn track_descendants(spec: Spec) -> Result<Spec, String> {
    if spec.has_own_pids {
        let nested = nest_cgroup(spec, &format!(".check-{}", std::process::id()));
        nested.map_err(|error| error_chain(&error))
    } else {
        Ok(Spec { tree: None, ..spec })
    }
}

/// Kills the descendants of a reaper until it exits, and returns its raw wait status.
fn kill_below(reaper: Pid) -> Option<i32> {
    let started = Instant::now();
    loop {
        for pid in process::descendants(reaper.as_raw()) {
            // The process may have exited meanwhile.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        std::thread::sleep(Duration::from_millis(1));
        let status = process_tree::reap(Some(reaper)).status;
        if status.is_some() || started.elapsed() > REAPER_TIMEOUT {
            return status;
        }
    }
}
