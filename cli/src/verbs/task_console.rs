//! Connects stdin, stdout, stderr and the terminal to a process in a container.

use std::io::{self, IsTerminal, Read, Write};
use std::time::Duration;

use anyhow::Context;
use protocol::v1::agent::ProcessIo;
use protocol::v1::agent::process_io::{self, Control, Data, control, data};
use protocol::v1::{ContainerId, TtyInfo, tty_info::WindowSize};
use ratatui::crossterm::terminal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::client::{ContainerOutput, Containers};
use crate::exit;
use crate::interrupt::Interrupts;

/// Bytes of our input that are sent at a time.
const PIECE_BYTES: usize = 16 << 10;
/// Pieces that may wait to be sent.
const PIECES: usize = 16;
/// How long what was typed last may take to leave.
const LAST_WORD: Duration = Duration::from_millis(200);

/// What of our streams the program has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Console {
    /// It reads what we read.
    pub(super) has_input: bool,
    /// It has a terminal, and ours is to be that one's face.
    pub(super) is_terminal: bool,
    /// It goes on when we leave, which the keys Ctrl-P Ctrl-Q ask for.
    pub(super) is_attached: bool,
}

/// Why the streams are ours again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parting {
    /// The program has ended.
    Ended,
    /// By the keys that ask for it.
    Detached,
    /// With this exit code: a signal came, or nobody reads what we write.
    Interrupted(u8),
}

/// Our terminal without its own idea of lines and signals, until this is dropped.
struct Raw;

impl Raw {
    fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode().map(|()| Self)
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // What cannot be undone cannot be helped either.
        let _ = terminal::disable_raw_mode();
    }
}

/// The size of our terminal; nothing if we have none.
pub(super) fn size() -> Option<TtyInfo> {
    let (columns, rows) = terminal::size().ok()?;
    let window_size = Some(WindowSize { rows: rows.into(), columns: columns.into() });
    Some(TtyInfo { window_size })
}

impl Console {
    /// Lends our streams to a container's program until one of us goes.
    pub(super) async fn lend(
        self,
        agent: &Containers,
        container_id: ContainerId,
        mut written: ContainerOutput,
    ) -> anyhow::Result<Parting> {
        let is_ours = self.has_input && self.is_terminal && io::stdin().is_terminal();
        let _raw =
            is_ours.then(Raw::enter).transpose().context("cannot put the terminal in raw mode")?;
        let (say, said) = mpsc::channel(PIECES);
        let feeding = {
            let agent = agent.clone();
            // Its errors are those of the output that we read.
            tokio::spawn(async move { agent.feed(container_id, said).await })
        };
        let left = self.begin_input(&say, is_ours).await;
        let mut interrupts = Interrupts::new().context("cannot install signal handlers")?;
        let mut resizes =
            signal(SignalKind::window_change()).context("cannot install signal handlers")?;
        let parting = loop {
            tokio::select! {
                next = written.next() => match next? {
                    None => break Parting::Ended,
                    Some(message) => if show(&message).is_err() {
                        break Parting::Interrupted(exit::SIGNALLED + libc::SIGPIPE as u8);
                    },
                },
                _ = resizes.recv(), if self.is_terminal => resize(&say).await,
                number = interrupts.next() => {
                    break Parting::Interrupted(exit::SIGNALLED + number);
                }
                () = left.cancelled() => break Parting::Detached,
            }
        };
        drop(say);
        if parting == Parting::Detached {
            let _ = tokio::time::timeout(LAST_WORD, feeding).await;
        }
        Ok(parting)
    }

    /// Begins to send what we read. The token is cancelled when the keys to leave are typed.
    async fn begin_input(self, say: &mpsc::Sender<ProcessIo>, has_keys: bool) -> CancellationToken {
        let left = CancellationToken::new();
        if self.is_terminal {
            resize(say).await;
        }
        if self.has_input {
            let (say, left) = (say.clone(), left.clone());
            let keys = (self.is_attached && has_keys).then(Keys::default);
            // A thread of its own: nothing can stop it from reading, and nobody waits for it.
            std::thread::spawn(move || read(&say, keys, self.is_attached, &left));
        } else if !self.is_attached && !self.is_terminal {
            let _ = say.send(typed(&[])).await;
        }
        left
    }
}

/// Sends what we read until there is no more. A program that we only visit is not told of that end.
fn read(
    say: &mpsc::Sender<ProcessIo>,
    mut keys: Option<Keys>,
    is_attached: bool,
    left: &CancellationToken,
) {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let data = match io::stdin().read(&mut piece) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => break,
            Ok(count) => &piece[..count],
        };
        let (data, is_over) = match &mut keys {
            Some(keys) => keys.take(data),
            None => (data.to_vec(), false),
        };
        if !data.is_empty() && say.blocking_send(typed(&data)).is_err() {
            return;
        }
        if is_over {
            return left.cancel();
        }
    }
    if !is_attached {
        let _ = say.blocking_send(typed(&[]));
    }
}

/// Looks for the keys Ctrl-P Ctrl-Q.
#[derive(Debug, Default)]
struct Keys {
    /// The first of them was typed, and is kept back.
    is_first_held: bool,
}

impl Keys {
    const FIRST: u8 = 16;
    const SECOND: u8 = 17;

    /// What is to be sent, and whether both were typed.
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

async fn resize(say: &mpsc::Sender<ProcessIo>) {
    let Some(tty_info) = size() else { return };
    let kind = Some(control::Type::TtyInfo.into());
    let control = Control { r#type: kind, tty_info: Some(tty_info), ..Control::default() };
    let kind = Some(process_io::Type::Control.into());
    let _ = say.send(ProcessIo { r#type: kind, control: Some(control), data: None }).await;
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
        let mut keys = Keys::default();
        let mut all = Vec::new();
        let mut is_over = false;
        for piece in typed {
            let (data, left) = keys.take(piece);
            all.extend(data);
            is_over |= left;
        }
        assert_eq!((all.as_slice(), is_over), (sent, leaves), "{typed:?}");
    }

    #[test]
    fn two_keys_leave_and_one_alone_is_passed_on() {
        check(&[b"ls\n"], b"ls\n", false);
        check(&[b"a\x10\x11b"], b"a", true);
        check(&[b"a\x10", b"\x11"], b"a", true);
        check(&[b"\x10", b"x\x11"], b"\x10x\x11", false);
        check(&[b"\x10\x10\x11"], b"\x10", true);
    }
}
