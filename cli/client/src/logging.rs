//! Sets up logging to stderr and an optional file, with runtime verbosity and URI passwords masked.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use anyhow::Context;
use protocol::redact;
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::reload;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Libraries that log too much at `info`.
const NOISY_CRATES: [&str; 4] = ["h2", "hyper", "hyper_util", "tower"];

/// The configured log level, in Mesos's or Rust's spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggingLevel(Level);

impl LoggingLevel {
    pub const INFO: Self = Self(Level::INFO);
    pub const WARNING: Self = Self(Level::WARN);

    /// Builds the filter. Below debug level, libraries log only warnings, and openraft only errors:
    /// it would warn about a dead peer at every heartbeat.
    fn targets(self) -> Targets {
        let library_level = |max| if self.0 > Level::INFO { self.0 } else { self.0.min(max) };
        Targets::new()
            .with_default(self.0)
            .with_targets(NOISY_CRATES.map(|name| (name, library_level(Level::WARN))))
            .with_target("openraft", library_level(Level::ERROR))
            .with_target("zookeeper_client", library_level(Level::ERROR))
    }

    /// Applies a `SET_LOGGING_LEVEL` verbosity: 1 is debug, 2 is trace, and 3 includes libraries.
    fn with_verbosity(self, verbosity: u32) -> Targets {
        match verbosity {
            0 => self.targets(),
            1 => self.targets().with_default(self.0.max(Level::DEBUG)),
            2 => self.targets().with_default(Level::TRACE),
            _ => Self(Level::TRACE).targets(),
        }
    }
}

impl FromStr for LoggingLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self(match text.to_ascii_lowercase().as_str() {
            "trace" => Level::TRACE,
            "debug" => Level::DEBUG,
            "info" => Level::INFO,
            "warning" | "warn" => Level::WARN,
            "error" => Level::ERROR,
            _ => {
                return Err(format!(
                    "unknown level '{text}'; expected trace, debug, info, warning or error"
                ));
            }
        }))
    }
}

/// Installs the global subscriber. Call it once, before anything is logged.
pub fn start(level: LoggingLevel, file: Option<&Path>, is_quiet: bool) -> anyhow::Result<()> {
    let is_colourful = file.is_none() && io::stderr().is_terminal();
    let file = file.map(open).transpose()?.map(Arc::new);
    let writer = move || RedactingWriter { file: file.clone(), is_quiet };
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(is_colourful);
    let (filter, handle) = reload::Layer::new(level.targets());
    tracing_subscriber::registry().with(filter).with(lines).init();
    protocol_server::logging::on_change(move |verbosity| {
        // Fails only if the subscriber was dropped, which the global one never is.
        let _ = handle.reload(level.with_verbosity(verbosity));
    });
    Ok(())
}

/// Writes to stderr and the log file. The formatter passes each event in a single write.
struct RedactingWriter {
    file: Option<Arc<File>>,
    is_quiet: bool,
}

impl Write for RedactingWriter {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let text = redact::uri_passwords(&text);
        let to_file =
            self.file.as_deref().map_or(Ok(()), |mut file| file.write_all(text.as_bytes()));
        let to_stderr =
            if self.is_quiet { Ok(()) } else { io::stderr().write_all(text.as_bytes()) };
        to_stderr.and(to_file).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens the log for appending, so that external rotation can truncate it.
fn open(path: &Path) -> anyhow::Result<File> {
    let opened = path.parent().map_or(Ok(()), fs::create_dir_all);
    let opened = opened.and_then(|()| File::options().append(true).create(true).open(path));
    opened.with_context(|| format!("cannot open log file {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mesos_level_names_are_accepted() {
        assert_eq!("WARNING".parse(), Ok(LoggingLevel(Level::WARN)));
        assert_eq!("info".parse(), Ok(LoggingLevel(Level::INFO)));
        assert!("loud".parse::<LoggingLevel>().is_err());
    }

    #[test]
    fn libraries_are_quieter() {
        let info = LoggingLevel::INFO.targets();
        assert!(info.would_enable("master", &Level::INFO));
        assert!(!info.would_enable("h2::codec", &Level::INFO));
        assert!(info.would_enable("h2::codec", &Level::WARN));
        assert!(!info.would_enable("openraft::core", &Level::WARN));
        assert!(info.would_enable("openraft::core", &Level::ERROR));
        let error = LoggingLevel(Level::ERROR).targets();
        assert!(!error.would_enable("h2::codec", &Level::WARN));
        let debug = LoggingLevel(Level::DEBUG).targets();
        assert!(debug.would_enable("openraft::core", &Level::DEBUG));
    }
}
