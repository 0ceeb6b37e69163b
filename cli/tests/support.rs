//! Starts the binary, and waits for conditions.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout for every wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A process that is killed when the test ends.
pub(crate) struct Process(pub(crate) Child);

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Self(command.spawn().expect("mesolith can be run"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn mesolith(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith"));
    command.args(words);
    command
}

/// Returns the command of a master or an agent on loopback, with a work directory below `dir`.
pub(crate) fn daemon(kind: &str, port: &str, dir: &Path) -> Command {
    let mut command = mesolith(&[kind, "--ip", "127.0.0.1", "--port", port]);
    command.arg("--work-dir").arg(dir.join(format!("{kind}-{port}")));
    command
}

/// Runs a client command, and returns its stdout if it succeeds.
pub(crate) fn client(words: &[&str], master: &str) -> Option<String> {
    let output = mesolith(words).args(["--master", master]).output().expect("mesolith can be run");
    output.status.success().then(|| text(&output.stdout))
}

/// Returns distinct ports that are unused now.
pub(crate) fn free_ports<const COUNT: usize>() -> [String; COUNT] {
    let listeners = [(); COUNT].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    listeners.map(|listener| listener.local_addr().expect("a bound socket").port().to_string())
}

/// Polls until there is a value, and returns it.
pub(crate) fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        sleep(Duration::from_millis(20));
    }
}

pub(crate) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
