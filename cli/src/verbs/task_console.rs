//! Connects stdin, stdout, stderr and the terminal to a process in a container.

use std::io::{self, IsTerminal, Read, Write};
use std::time::Duration;

use anyhow::Context;
use crossterm::terminal;
use protocol::v1::agent::ProcessIo;
use protocol::v1::agent::process_io::{self, Control, Data, control, data};
use protocol::v1::{ContainerId, TtyInfo, tty_info::WindowSize};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::client::{ContainerOutput, Containers};
use crate::exit;
use crate::interrupt::Interrupts;

/// Maximum bytes per input message.
const CHUNK_BYTES: usize = 16 << 10;
/// Maximum number of queued input messages.
const QUEUED_CHUNKS: usize = 16;
/// How long to wait for the last input to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// Which local streams are connected to the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Console {
    /// Whether stdin is forwarded.
    pub(super) has_input: bool,
    /// Whether the process has a TTY, which the local terminal mirrors.
    pub(super) is_terminal: bool,
    /// Whether the process keeps running after Ctrl-P Ctrl-Q detaches.
    pub(super) is_attached: bool,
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
    /// Connects the local streams to a container's process until either side ends the session.
    pub(super) async fn connect(
        self,
        agent: &Containers,
        container_id: ContainerId,
        mut written: ContainerOutput,
    ) -> anyhow::Result<SessionEnd> {
        let needs_raw_mode = self.has_input && self.is_terminal && io::stdin().is_terminal();
        let _raw = needs_raw_mode
            .then(Raw::enter)
            .transpose()
            .context("cannot put the terminal in raw mode")?;
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        let feeding = {
            let agent = agent.clone();
            // A failure of the input stream also surfaces on the output stream.
            tokio::spawn(async move { agent.feed(container_id, receiver).await })
        };
        let detached = self.begin_input(&sender, needs_raw_mode).await;
        let mut interrupts = Interrupts::new().context("cannot install signal handlers")?;
        let mut resizes =
            signal(SignalKind::window_change()).context("cannot install signal handlers")?;
        let end = loop {
            tokio::select! {
                next = written.next() => match next {
                    Err(error) => return Err(agent.0.rejection().await.map_or(error.into(), anyhow::Error::msg)),
                    Ok(None) => break SessionEnd::Ended,
                    Ok(Some(message)) => if show(&message).is_err() {
                        break SessionEnd::Interrupted(exit::SIGNALLED + libc::SIGPIPE as u8);
                    },
                },
                _ = resizes.recv(), if self.is_terminal => resize(&sender).await,
                number = interrupts.next() => {
                    break SessionEnd::Interrupted(exit::SIGNALLED + number);
                }
                () = detached.cancelled() => break SessionEnd::Detached,
            }
        };
        drop(sender);
        if end == SessionEnd::Detached {
            let _ = tokio::time::timeout(FLUSH_TIMEOUT, feeding).await;
        }
        Ok(end)
    }

    /// Starts forwarding stdin. The token is cancelled when the detach keys are typed.
    async fn begin_input(
        self,
        sender: &mpsc::Sender<ProcessIo>,
        has_keys: bool,
    ) -> CancellationToken {
        let detached = CancellationToken::new();
        if self.is_terminal {
            resize(sender).await;
        }
        if self.has_input {
            let (sender, detached) = (sender.clone(), detached.clone());
            let keys = (self.is_attached && has_keys).then(DetachKeys::default);
            // A read from stdin cannot be cancelled, so it runs on a detached thread.
            std::thread::spawn(move || read(&sender, keys, self.is_attached, &detached));
        } else if !self.is_attached && !self.is_terminal {
            let _ = sender.send(typed(&[])).await;
        }
        detached
    }
}

/// Forwards stdin, with its end, to a container whose output is read elsewhere.
pub(super) async fn feed_stdin(
    agent: &Containers,
    container_id: ContainerId,
) -> anyhow::Result<()> {
    let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
    std::thread::spawn(move || read(&sender, None, false, &CancellationToken::new()));
    agent.feed(container_id, receiver).await?;
    Ok(())
}

/// Forwards stdin until it ends. An attached task does not receive the end of file.
fn read(
    sender: &mpsc::Sender<ProcessIo>,
    mut keys: Option<DetachKeys>,
    is_attached: bool,
    detached: &CancellationToken,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let data = match io::stdin().read(&mut chunk) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => break,
            Ok(count) => &chunk[..count],
        };
        let (data, has_detached) = match &mut keys {
            Some(keys) => keys.take(data),
            None => (data.to_vec(), false),
        };
        if !data.is_empty() && sender.blocking_send(typed(&data)).is_err() {
            return;
        }
        if has_detached {
            return detached.cancel();
        }
    }
    if !is_attached {
        let _ = sender.blocking_send(typed(&[]));
    }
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

fn show(message: &ProcessIo) -> io::Result<()> {
    let Some(data) = &message.data else { return Ok(()) };
    let written = data.data.as_deref().unwrap_or_default();
    let to: &mut dyn Write = match data.r#type() {
        data::Type::Stderr => &mut io::stderr(),
        _ => &mut io::stdout(),
    };
    to.write_all(written).and_then(|()| to.flush())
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
