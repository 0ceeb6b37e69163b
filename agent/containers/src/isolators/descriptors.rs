//! Lists the open file descriptors of a container's processes (`proc_pid_fd(5)`).

use std::fs;
use std::path::{Path, PathBuf};

use agent_model::container_id;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::kernel::share_descriptor_table;
use agent_sys::process::descendants;

/// An open file.
pub(super) struct Descriptor {
    /// The link in `/proc`, which works even if the file is deleted.
    pub(super) link: PathBuf,
    /// The file's path in the mount namespace where it was opened.
    pub(super) name: PathBuf,
}

/// Returns the runtime directories of a container and its nested containers.
pub(crate) fn with_nested(runtime_dir: &Path, id: &str) -> Vec<RuntimeDirectory> {
    let all = fs::read_dir(runtime_dir).into_iter().flatten().flatten();
    let own = all.filter(|entry| container_id::belongs(&entry.file_name().to_string_lossy(), id));
    own.map(|entry| RuntimeDirectory(entry.path())).collect()
}

/// Lists the descriptors of a container's shim and its descendants, or none after the shim has exited.
pub(crate) fn of(container: &RuntimeDirectory) -> impl Iterator<Item = Descriptor> + use<> {
    container.live_shim().into_iter().flat_map(|shim| of_tree(shim.pid))
}

fn of_tree(top: i32) -> impl Iterator<Item = Descriptor> {
    let list = |path: String| fs::read_dir(path).into_iter().flatten().flatten();
    let with_files = move |pid: i32| {
        let threads = list(format!("/proc/{pid}/task"));
        let threads = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
        // A thread may have its own descriptor table, and the main thread may have exited.
        let mut threads: Vec<i32> = threads.collect();
        threads.dedup_by(|one, other| share_descriptor_table(*one, *other));
        threads.into_iter().map(move |thread| format!("/proc/{pid}/task/{thread}/fd"))
    };
    let open = descendants(top).into_iter().chain([top]).flat_map(with_files).flat_map(list);
    open.map(|file| file.path())
        .filter_map(|link| Some(Descriptor { name: fs::read_link(&link).ok()?, link }))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    use agent_sys::testing::skip;

    use super::*;

    #[test]
    fn unshared_descriptor_tables_of_threads_are_listed() {
        let script = "import ctypes, sys, threading
def hold():
    assert ctypes.CDLL(None).unshare(0x400) == 0
    with open('/dev/full'):
        print(flush=True)
        sys.stdin.read()
threading.Thread(target=hold).start()";
        let mut python = Command::new("python3");
        python.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let Ok(mut child) = python.spawn() else { return skip("requires python3") };
        let output = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
        output.expect("a line").expect("text");
        assert!(of_tree(child.id() as i32).any(|it| it.name == Path::new("/dev/full")));
        child.wait().expect("reaped");
    }
}
