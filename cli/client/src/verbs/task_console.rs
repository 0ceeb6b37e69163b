//! Connects stdin, stdout, stderr and the terminal to a process in a container.

use std::fs::File;
use std::future::pending;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use crossterm::terminal;
use futures::future::OptionFuture;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::v1::agent::ProcessIo;
use protocol::v1::agent::process_io::{self, Control, Data, control, data};
use protocol::v1::{ContainerId, TtyInfo, tty_info::WindowSize};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use crate::client::{ContainerOutput, Containers};
use crate::exit;
use crate::interrupt::Interrupts;

/// Maximum bytes per input message.
const CHUNK_BYTES: usize = 16 << 10;
/// Maximum number of queued input messages.
const QUEUED_CHUNKS: usize = 16;
/// How long to wait for the last input to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// How long the output must be idle after the input stream has failed. That also happens when the process has exited.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The local ends of a process's streams.
#[derive(Debug)]
pub(super) struct Ends {
    pub(super) input: File,
    pub(super) output: File,
    pub(super) error: File,
}

impl Ends {
    /// Returns the streams of this process, without buffers.
    pub(super) fn standard() -> io::Result<Self> {
        Ok(Self {
            input: io::stdin().as_fd().try_clone_to_owned()?.into(),
            output: io::stdout().as_fd().try_clone_to_owned()?.into(),
            error: io::stderr().as_fd().try_clone_to_owned()?.into(),
        })
    }
}

/// Which local streams are connected to the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Console {
    /// Whether stdin is forwarded.
    pub(super) has_input: bool,
    /// Whether the process has a TTY, which the local terminal mirrors.
    pub(super) is_terminal: bool,
    /// Whether the process keeps running after Ctrl-P Ctrl-Q detaches.
    pub(super) is_attached: bool,
    /// Whether SIGINT and SIGTERM end the session. They then never terminate this process again.
    pub(super) handles_signals: bool,
}

/// Why a console session ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionEnd {
    /// The process exited.
    Ended,
    /// The user typed the detach keys.
    Detached,
    /// A signal arrived or stdout was closed. Holds the exit code.
    Interrupted(u8),
}

/// Keeps the local terminal in raw mode until it is dropped.
struct Raw;

impl Raw {
    fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode().map(|()| Self)
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // A failure cannot be handled here.
        let _ = terminal::disable_raw_mode();
    }
}

/// Returns the size of the local terminal, if there is one.
pub(super) fn size() -> Option<TtyInfo> {
    let (columns, rows) = terminal::size().ok()?;
    let window_size = Some(WindowSize { rows: rows.into(), columns: columns.into() });
    Some(TtyInfo { window_size })
}

impl Console {
    /// Connects local streams to a container's process until either side ends the session. It fails if data is lost.
    pub(super) async fn connect(
        self,
        (agent, container_id): (&Containers, ContainerId),
        written: ContainerOutput,
        Ends { input, output, error }: Ends,
    ) -> anyhow::Result<SessionEnd> {
        let needs_raw_mode = self.has_input && self.is_terminal && input.is_terminal();
        let _raw = needs_raw_mode
            .then(Raw::enter)
            .transpose()
            .context("cannot put the terminal in raw mode")?;
        let mut interrupts = self
            .handles_signals
            .then(Interrupts::new)
            .transpose()
            .context("cannot install signal handlers")?;
        let interrupted = OptionFuture::from(interrupts.as_mut().map(Interrupts::next));
        let writes = AtomicU64::new(0);
        tokio::select! {
            end = Box::pin(copy_output(agent, written, [output, error], &writes)) => end,
            end = Box::pin(self.copy_input((agent, container_id), input, &writes)) => end,
            Some(number) = interrupted => Ok(SessionEnd::Interrupted(exit::SIGNALLED + number)),
        }
    }

    /// Forwards the input and the terminal's size. Returns only after the detach keys or a failure.
    async fn copy_input(
        self,
        (agent, container_id): (&Containers, ContainerId),
        input: File,
        writes: &AtomicU64,
    ) -> anyhow::Result<SessionEnd> {
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        let feed = async {
            let Err(error) = agent.feed(container_id, receiver).await else {
                return pending().await;
            };
            // Without input, a terminal only misses its size.
            if self.is_terminal && !self.has_input {
                return pending().await;
            }
            loop {
                let before = writes.load(Ordering::Relaxed);
                tokio::time::sleep(IDLE_TIMEOUT).await;
                if before & 1 == 0 && writes.load(Ordering::Relaxed) == before {
                    return anyhow::Error::from(error);
                }
            }
        };
        tokio::select! {
            error = feed => Err::<SessionEnd, anyhow::Error>(error).context("cannot forward stdin"),
            detached = self.produce(input, sender) => detached.map(|()| SessionEnd::Detached),
        }
    }

    /// Queues the messages of the input stream. Returns only after the detach keys or a failure.
    async fn produce(self, input: File, sender: mpsc::Sender<ProcessIo>) -> anyhow::Result<()> {
        let mut resizes =
            signal(SignalKind::window_change()).context("cannot install signal handlers")?;
        if self.is_terminal {
            resize(&sender).await;
        }
        let (report, outcome) = oneshot::channel();
        if self.has_input {
            let sender = sender.clone();
            // A read from stdin cannot be cancelled, so it runs on a detached thread.
            std::thread::spawn(move || drop(report.send(read(&input, &sender, self.is_attached))));
        } else if !self.is_attached && !self.is_terminal {
            let _ = sender.send(typed(&[])).await;
        }
        let follow_size = async move {
            while self.is_terminal && resizes.recv().await.is_some() {
                resize(&sender).await;
            }
            drop(sender);
            pending::<()>().await;
        };
        let detach = async {
            if !outcome.await.unwrap_or(Ok(false)).context("cannot read stdin")? {
                pending::<()>().await;
            }
            tokio::time::sleep(FLUSH_TIMEOUT).await;
            anyhow::Ok(())
        };
        tokio::select! { () = follow_size => Ok(()), detached = detach => detached }
    }
}

/// Copies stdout and stderr to their ends. `writes` is incremented before and after each write.
async fn copy_output(
    agent: &Containers,
    mut written: ContainerOutput,
    ends: [File; 2],
    writes: &AtomicU64,
) -> anyhow::Result<SessionEnd> {
    let [output, errors] = ends.map(Arc::new);
    loop {
        let chunk = match written.next().await {
            Err(error) => {
                return Err(agent.0.rejection().await.map_or(error.into(), anyhow::Error::msg));
            }
            Ok(None) => return Ok(SessionEnd::Ended),
            Ok(Some(ProcessIo { data: Some(chunk), .. })) => chunk,
            Ok(Some(_)) => continue,
        };
        let to = Arc::clone(if chunk.r#type() == data::Type::Stderr { &errors } else { &output });
        writes.fetch_add(1, Ordering::Relaxed);
        // A slow reader must block neither the input nor signals.
        match tokio::task::spawn_blocking(move || write_all(&to, chunk.data())).await? {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                return Ok(SessionEnd::Interrupted(exit::CLOSED_PIPE));
            }
            result => result.context("cannot write the output")?,
        }
        writes.fetch_add(1, Ordering::Relaxed);
    }
}

fn write_all(mut to: &File, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match to.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => bytes = &bytes[count..],
            Err(error) => wait_to_retry(error, to, PollFlags::POLLOUT)?,
        }
    }
    Ok(())
}

/// Waits for a stream that the parent process has made non-blocking. Returns any other error.
fn wait_to_retry(error: io::Error, file: &File, events: PollFlags) -> io::Result<()> {
    if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
        return Err(error);
    }
    let _ = poll(&mut [PollFd::new(file.as_fd(), events)], PollTimeout::NONE);
    Ok(())
}

/// Forwards the input until it ends, and returns whether the detach keys ended it. An attached task does not receive the
/// end of file, and no process does after an error.
fn read(mut input: &File, sender: &mpsc::Sender<ProcessIo>, is_attached: bool) -> io::Result<bool> {
    let mut keys = (is_attached && input.is_terminal()).then(DetachKeys::default);
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let data = match input.read(&mut chunk) {
            Ok(0) => break,
            Ok(count) => &chunk[..count],
            // `nohup` opens stdin for writing.
            Err(error) if error.raw_os_error() == Some(libc::EBADF) => break,
            Err(error) => {
                wait_to_retry(error, input, PollFlags::POLLIN)?;
                continue;
            }
        };
        let (data, has_detached) = match &mut keys {
            Some(keys) => keys.take(data),
            None => (data.to_vec(), false),
        };
        if !data.is_empty() && sender.blocking_send(typed(&data)).is_err() || has_detached {
            return Ok(has_detached);
        }
    }
    if !is_attached {
        let _ = sender.blocking_send(typed(&[]));
    }
    Ok(false)
}

/// Detects the key sequence Ctrl-P Ctrl-Q.
#[derive(Debug, Default)]
struct DetachKeys {
    /// Whether Ctrl-P was typed and is being held back.
    is_first_held: bool,
}

impl DetachKeys {
    const FIRST: u8 = 16;
    const SECOND: u8 = 17;

    /// Returns the bytes to forward, and whether the sequence was completed.
    fn take(&mut self, typed: &[u8]) -> (Vec<u8>, bool) {
        let mut sent = Vec::with_capacity(typed.len() + 1);
        for key in typed {
            if std::mem::take(&mut self.is_first_held) {
                if *key == Self::SECOND {
                    return (sent, true);
                }
                sent.push(Self::FIRST);
            }
            if *key == Self::FIRST {
                self.is_first_held = true;
            } else {
                sent.push(*key);
            }
        }
        (sent, false)
    }
}

fn typed(data: &[u8]) -> ProcessIo {
    let data = Data { r#type: Some(data::Type::Stdin.into()), data: Some(data.to_vec()) };
    let kind = Some(process_io::Type::Data.into());
    ProcessIo { r#type: kind, data: Some(data), ..ProcessIo::default() }
}

async fn resize(sender: &mpsc::Sender<ProcessIo>) {
    let Some(tty_info) = size() else { return };
    let kind = Some(control::Type::TtyInfo.into());
    let control = Control { r#type: kind, tty_info: Some(tty_info), ..Control::default() };
    let kind = Some(process_io::Type::Control.into());
    let _ = sender.send(ProcessIo { r#type: kind, control: Some(control), data: None }).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(typed: &[&[u8]], sent: &[u8], leaves: bool) {
        let mut keys = DetachKeys::default();
        let mut all = Vec::new();
        let mut has_detached = false;
        for chunk in typed {
            let (data, detached) = keys.take(chunk);
            all.extend(data);
            has_detached |= detached;
        }
        assert_eq!((all.as_slice(), has_detached), (sent, leaves), "{typed:?}");
    }

    #[test]
    fn only_the_full_key_sequence_detaches() {
        check(&[b"ls\n"], b"ls\n", false);
        check(&[b"a\x10\x11b"], b"a", true);
        check(&[b"a\x10", b"\x11"], b"a", true);
        check(&[b"\x10", b"x\x11"], b"\x10x\x11", false);
        check(&[b"\x10\x10\x11"], b"\x10", true);
    }
}
