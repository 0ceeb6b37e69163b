//! Finds the line that a running task has begun, such as a prompt or a row of dots. The store has it only once it ends.

use task_logs::api::Stream;

use crate::client::Sandbox;

pub(super) struct Unfinished {
    pub(super) task: String,
    sandbox: Sandbox,
    /// Where the last lines of stdout and stderr started at the previous poll.
    starts: [u64; 2],
}

impl Unfinished {
    pub(super) fn new(task: String, sandbox: Sandbox) -> Self {
        Self { task, sandbox, starts: [0; 2] }
    }

    /// Returns the unfinished line of stdout, or else of stderr. While the caller `follows`, a line is returned from its
    /// second poll on, when the lines before it have been printed.
    pub(super) async fn poll(&mut self, follows: bool) -> Option<(Stream, String)> {
        for ((stream, name), known) in [(Stream::Stdout, "stdout"), (Stream::Stderr, "stderr")]
            .into_iter()
            .zip(&mut self.starts)
        {
            // After an error, the line still appears when it ends.
            let Ok(Some((start, line))) = self.sandbox.last_line(name, *known).await else {
                continue;
            };
            if (std::mem::replace(known, start) == start || !follows) && !line.is_empty() {
                return Some((stream, String::from_utf8_lossy(&line).into_owned()));
            }
        }
        None
    }
}
