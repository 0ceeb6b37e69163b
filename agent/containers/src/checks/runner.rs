//! The agent's end of a [runner](agent_shim::exec_in_container), which runs one command in a container.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use agent_shim::exec_in_container::Request;
use agent_shim::fork_server::ForkServer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::output::OutputTail;

/// Number of runners that may exit before they have read the request, as when the fork server is killed.
const TRIES: u32 = 3;

/// The runner of a check or a hook, if it has one. Dropping it kills the command and its descendants.
#[derive(Default)]
pub(super) struct Runner(Option<Connection>);

struct Connection {
    request: Request,
    socket: UnixStream,
    output: OutputTail,
}

impl Runner {
    /// Runs a command, and returns its exit status, or `None` if it was killed. Unless it succeeds, [`Self::finish`] must
    /// follow.
    pub(super) async fn run(
        &mut self,
        request: Request,
        fork_server: &Arc<ForkServer>,
    ) -> io::Result<Option<u8>> {
        if let Some(connection) = self.0.as_mut().filter(|it| it.request == request) {
            connection.output.clear();
            if let Ok(status) = connection.exchange(b"\n").await {
                return Ok(Some(status));
            }
        }
        let mut line = serde_json::to_vec(&request)?;
        line.push(b'\n');
        let mut tries = TRIES;
        loop {
            self.0 = None;
            let connection = self.0.insert(Connection::open(request.clone(), fork_server).await?);
            tries -= 1;
            match connection.exchange(&line).await {
                Ok(status) => return Ok(Some(status)),
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
                Err(error) if tries == 0 || !is_unread(&error) => return Err(error),
                Err(_) => {}
            }
        }
    }

    /// Ends the runner, and returns the end of the last output without the secrets.
    pub(super) fn finish(&mut self, secrets: &[Vec<u8>]) -> String {
        self.0.take().map_or_default(|it| it.output.finish(secrets))
    }
}

/// Returns whether the runner has exited without reading the request, so that the command has not run.
fn is_unread(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
}

impl Connection {
    async fn open(request: Request, fork_server: &Arc<ForkServer>) -> io::Result<Self> {
        let (socket, other) = std::os::unix::net::UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let socket = UnixStream::from_std(socket)?;
        let (output, writer) = OutputTail::new()?;
        let fork_server = Arc::clone(fork_server);
        let fork = move || fork_server.fork_runner(&OwnedFd::from(other), &writer);
        tokio::task::spawn_blocking(fork).await.map_err(io::Error::other)??;
        Ok(Self { request, socket, output })
    }

    async fn exchange(&mut self, message: &[u8]) -> io::Result<u8> {
        self.socket.write_all(message).await?;
        tokio::select! {
            status = self.socket.read_u8() => status,
            never = self.output.follow() => match never {},
        }
    }
}
