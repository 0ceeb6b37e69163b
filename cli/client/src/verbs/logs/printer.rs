//! Prints stored lines. A terminal receives their colors, and every other control character as text.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;
use task_logs::api::{Entry, Stream, TIME_MAX};
use task_usage::names::short_name;

use super::flags::LineFlags;
use crate::plain::{self, plain, with_colors_only};
use crate::say::say;

const BUFFER_BYTES: usize = 64 << 10;

/// How the lines of several tasks are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Each line starts with its instance, and all go to stdout.
    Prefixes,
    /// A line on stderr names each task, and lines go to their own streams.
    Headings,
    /// Lines go to their own streams, and nothing names the only task.
    Bare,
}

pub(super) struct Printer {
    flags: LineFlags,
    pub(super) layout: Layout,
    /// Whether stdout and stderr are terminals.
    terminals: [bool; 2],
    last_task: String,
    /// The printed start of the last task's next line.
    begun: Option<(Stream, String)>,
}

impl Printer {
    pub(super) fn new(flags: LineFlags, layout: Layout) -> Self {
        let terminals = [io::stdout().is_terminal(), io::stderr().is_terminal()];
        Self { flags, layout, terminals, last_task: String::new(), begun: None }
    }

    /// Names a task, unless the previous output was its own.
    pub(super) fn announce(&mut self, task: &str) {
        if self.last_task != task && self.layout != Layout::Bare {
            say(&format!("==> {} <==", short_name(task)));
        }
        task.clone_into(&mut self.last_task);
    }

    /// Prints the new part of a line that has not ended, if its stream is a terminal.
    pub(super) fn begin_line(
        &mut self,
        task: &str,
        stream: Stream,
        line: String,
    ) -> io::Result<()> {
        if self.terminals[usize::from(stream == Stream::Stderr)] {
            let printed = self.continue_line(task, stream, &line)?;
            self.announce(task);
            io::stdout().write_all(with_colors_only(&line[printed..]).as_bytes())?;
            self.begun = Some((stream, line));
        }
        io::stdout().flush()
    }

    /// Returns how many bytes of `text` are already printed. Ends the begun line if `text` does not continue it.
    fn continue_line(&mut self, task: &str, stream: Stream, text: &str) -> io::Result<usize> {
        match self.begun.take() {
            Some((own, start))
                if own == stream && self.last_task == task && text.starts_with(&start) =>
            {
                Ok(start.len())
            }
            Some(_) => io::stdout().write_all(b"\n").map(|()| 0),
            None => Ok(0),
        }
    }

    pub(super) fn print(&mut self, entries: &[Entry]) -> io::Result<()> {
        let mut stdout = io::BufWriter::with_capacity(BUFFER_BYTES, io::stdout());
        let has_streams = self.layout != Layout::Prefixes && !self.flags.json;
        for entry in entries {
            let printed = self.continue_line(&entry.task, entry.stream, &entry.text)?;
            if has_streams && self.last_task != entry.task {
                stdout.flush()?;
                self.announce(&entry.task);
            }
            let is_error = has_streams && entry.stream == Stream::Stderr;
            let text = self.format(entry, printed, self.terminals[usize::from(is_error)])?;
            if is_error {
                stdout.flush()?;
                io::stderr().write_all(text.as_bytes())?;
            } else {
                stdout.write_all(text.as_bytes())?;
            }
        }
        stdout.flush()
    }

    /// Formats an entry, without the `printed` bytes of its first line.
    fn format(
        &self,
        entry: &Entry,
        mut printed: usize,
        is_terminal: bool,
    ) -> serde_json::Result<String> {
        let Entry { time, stream, task, workload, host, .. } = entry;
        let time = UNIX_EPOCH + Duration::from_micros(TIME_MAX.min(*time));
        let (time, instance) = (humantime::format_rfc3339_micros(time), short_name(task));
        let (mut text, mut prefix) = (String::with_capacity(entry.text.len()), String::new());
        if self.flags.json {
            let mut object = json!({
                "time": time.to_string(), "stream": stream, "instance": instance,
                "workload": workload, "host": host, "taskId": task,
            });
            for line in entry.lines() {
                object["text"] = line.into();
                text.extend([plain::json(&object)?.as_str(), "\n"]);
            }
            return Ok(text);
        }
        if self.flags.timestamps {
            prefix = format!("{time} ");
        }
        if self.layout == Layout::Prefixes {
            prefix.extend([&*plain(if task.is_empty() { workload } else { &instance }), " | "]);
        }
        for line in entry.lines() {
            let line = line.get(std::mem::take(&mut printed)..).unwrap_or_default();
            let escaped = is_terminal.then(|| with_colors_only(line.trim_end_matches('\r')));
            text.extend([prefix.as_str(), escaped.as_deref().unwrap_or(line), "\n"]);
        }
        Ok(text)
    }
}
