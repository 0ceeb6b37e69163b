//! Runs containers with crun and runc for comparison.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

use super::busybox::BUSYBOX;

/// Lists the installed runtimes.
pub(crate) fn runtimes() -> Vec<&'static str> {
    let is_here = |name: &&str| Path::new("/usr/bin").join(name).exists();
    ["crun", "runc"].into_iter().filter(is_here).collect()
}

/// An OCI bundle with busybox.
pub(crate) struct Bundle(tempfile::TempDir);

impl Bundle {
    /// Creates a bundle from the default configuration of `runtime`, with the arguments `words` and the edits of
    /// `change`.
    pub(crate) fn new(runtime: &str, words: &[&str], change: impl FnOnce(&mut Value)) -> Self {
        let bundle = tempfile::tempdir().expect("a temporary directory");
        let programs = bundle.path().join("rootfs/bin");
        std::fs::create_dir_all(&programs).expect("created");
        std::fs::copy(BUSYBOX, programs.join("busybox")).expect("busybox");
        symlink("busybox", programs.join("sh")).expect("a link");
        let made = Command::new(runtime).arg("spec").current_dir(bundle.path()).status();
        assert!(made.expect("a runtime").success());
        let file = bundle.path().join("config.json");
        let config = std::fs::read(&file).expect("a description");
        let mut config: Value = serde_json::from_slice(&config).expect("JSON");
        config["process"]["terminal"] = json!(false);
        config["process"]["args"] = json!(words);
        config["root"]["readonly"] = json!(false);
        change(&mut config);
        std::fs::write(file, config.to_string()).expect("written");
        Self(bundle)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Runs a shell script in the bundle directory.
    pub(crate) fn run(&self, script: &str) -> Output {
        // crun rejects hosts with hybrid cgroups.
        let script = format!("umount -l /sys/fs/cgroup/unified 2> /dev/null; {script}");
        let mut command = Command::new("unshare");
        let output =
            command.args(["--mount", "sh", "-c", &script]).current_dir(self.path()).output();
        output.expect("unshare")
    }
}
