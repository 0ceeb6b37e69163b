//! Copies container output to journald or syslog, one message per line, like Docker's log drivers.

use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use serde::{Deserialize, Serialize};

/// Longer lines are split, as in Docker.
const LINE_BYTES_MAX: usize = 16 << 10;
/// How long a receiver may block the shim.
const SEND_TIMEOUT: Duration = Duration::from_millis(200);
/// How long messages are dropped after a failure. They remain in the sandbox.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The syslog severities of standard output and standard error.
pub const INFO: u8 = 6;
pub const ERROR: u8 = 3;

/// Where and how a container's output is forwarded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDriver {
    pub destination: Destination,
    pub format: Format,
    pub tag: String,
}

/// The address of a log receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Destination {
    /// A datagram or stream socket.
    Unix(PathBuf),
    Udp(SocketAddr),
    Tcp(SocketAddr),
}

/// The message format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// The journal's native protocol, with these `NAME=value` fields.
    Journal { fields: Vec<String> },
    /// RFC 3164 without the optional header, which the receiver adds.
    Syslog { facility: u8 },
}

/// Forwards one output stream. Dropping it sends an unterminated last line.
#[derive(Debug)]
pub struct Forwarder {
    driver: LogDriver,
    severity: u8,
    line: Vec<u8>,
    socket: Option<std::fs::File>,
    failed_at: Option<Instant>,
}

impl Forwarder {
    pub fn new(driver: LogDriver, severity: u8) -> Self {
        Self { driver, severity, line: Vec::new(), socket: None, failed_at: None }
    }

    pub fn write(&mut self, data: &[u8]) {
        for byte in data {
            if *byte == b'\n' || self.line.len() == LINE_BYTES_MAX {
                self.send_line();
            }
            self.line.extend(Some(byte).filter(|byte| **byte != b'\n'));
        }
    }

    fn send_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        if self.failed_at.is_some_and(|at| at.elapsed() < RETRY_DELAY) {
            return;
        }
        let message = self.format(&line);
        // The second attempt reaches a receiver that has restarted.
        let sent = self.send(&message).or_else(|_| self.send(&message));
        self.failed_at = sent.err().map(|_| Instant::now());
    }

    fn format(&self, line: &[u8]) -> Vec<u8> {
        let (tag, severity) = (&self.driver.tag, self.severity);
        let head = match &self.driver.format {
            Format::Journal { fields } => {
                let fields = fields.join("\n");
                format!(
                    "{fields}\nCONTAINER_TAG={tag}\nSYSLOG_IDENTIFIER={tag}\nPRIORITY={severity}\nMESSAGE="
                )
            }
            Format::Syslog { facility } => format!("<{}>{tag}: ", facility << 3 | severity),
        };
        [head.as_bytes(), line, b"\n"].concat()
    }

    fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => self.driver.destination.connect()?.into(),
        };
        socket.write_all(message)?;
        self.socket = Some(socket);
        Ok(())
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        if !self.line.is_empty() {
            self.send_line();
        }
    }
}

impl Destination {
    fn connect(&self) -> io::Result<OwnedFd> {
        let socket: OwnedFd = match self {
            Self::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                match socket.connect(path) {
                    Err(error) if error.raw_os_error() == Some(libc::EPROTOTYPE) => {
                        UnixStream::connect(path)?.into()
                    }
                    connected => connected.map(|()| socket)?.into(),
                }
            }
            Self::Udp(address) => {
                let socket = match address {
                    SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
                    SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
                };
                socket.connect(address).map(|()| socket)?.into()
            }
            Self::Tcp(address) => TcpStream::connect_timeout(address, SEND_TIMEOUT)?.into(),
        };
        set_socket_timeout(&socket, Timeout::Send, Some(SEND_TIMEOUT))?;
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(format: Format, chunks: &[&str], expected: &[&str]) {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = work.path().join("socket");
        let receiver = UnixDatagram::bind(&path).expect("bound");
        receiver.set_nonblocking(true).expect("set");
        let driver = LogDriver { destination: Destination::Unix(path), format, tag: "web".into() };
        let mut forwarder = Forwarder::new(driver, ERROR);
        for chunk in chunks {
            forwarder.write(chunk.as_bytes());
        }
        drop(forwarder);
        let mut buffer = vec![0; 2 * LINE_BYTES_MAX];
        let messages = std::iter::from_fn(|| {
            let length = receiver.recv(&mut buffer).ok()?;
            Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
        });
        assert_eq!(messages.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn syslog_receives_one_message_per_line() {
        let daemon = || Format::Syslog { facility: 3 };
        check(
            daemon(),
            &["o", "ne\ntwo\nrest"],
            &["<27>web: one\n", "<27>web: two\n", "<27>web: rest\n"],
        );
        let long = "x".repeat(LINE_BYTES_MAX);
        check(daemon(), &[&long, "y\n"], &[&format!("<27>web: {long}\n"), "<27>web: y\n"]);
    }

    #[test]
    fn the_journal_receives_dockers_fields() {
        let format = Format::Journal { fields: vec!["CONTAINER_NAME=mesos-c".into()] };
        let expected = "CONTAINER_NAME=mesos-c\nCONTAINER_TAG=web\nSYSLOG_IDENTIFIER=web\nPRIORITY=3\nMESSAGE=a=b\n";
        check(format, &["a=b\n"], &[expected]);
    }
}
