//! Flags for the agent log and for the rotation of container output.

use std::path::PathBuf;

use agent_shim::container::log::{Rotation, Rotations};
use clap::Args;
use protocol::size_text;
use serde::{Serialize, Serializer};

use crate::listing;

/// Minimum rotation size.
const MIN_BYTES: u64 = 4096;
/// The only supported logrotate option.
const ROTATE: &str = "rotate ";

/// The agent's log file and the rotation of container output.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct LogFlags {
    /// Write the log to `mesolith-agent.log` in this directory as well as to stderr, and serve it like
    /// --external-log-file
    #[arg(long, env = "MESOLITH_LOG_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub log_dir: Option<PathBuf>,

    /// Externally managed log file to serve as `/slave/log` through `/files/read` and `READ_FILE`
    #[arg(long, env = "MESOLITH_EXTERNAL_LOG_FILE")]
    #[serde(serialize_with = "listing::path")]
    pub external_log_file: Option<PathBuf>,

    /// Rotate a container's `stdout` at this size, such as `10MB`. Default: no rotation
    #[arg(long, env = "MESOLITH_MAX_STDOUT_SIZE", value_parser = parse_size)]
    #[serde(serialize_with = "listing::size")]
    pub max_stdout_size: Option<u64>,

    /// Rotate a container's `stderr` at this size. Default: no rotation
    #[arg(long, env = "MESOLITH_MAX_STDERR_SIZE", value_parser = parse_size)]
    #[serde(serialize_with = "listing::size")]
    pub max_stderr_size: Option<u64>,

    /// Number of rotated `stdout` files to keep, in logrotate syntax: `rotate 9`. Other directives are ignored
    #[arg(
        long,
        env = "MESOLITH_LOGROTATE_STDOUT_OPTIONS",
        default_value = "rotate 1",
        value_parser = parse_options
    )]
    #[serde(serialize_with = "as_options")]
    pub logrotate_stdout_options: u32,

    /// Number of rotated `stderr` files to keep, in logrotate syntax
    #[arg(
        long,
        env = "MESOLITH_LOGROTATE_STDERR_OPTIONS",
        default_value = "rotate 1",
        value_parser = parse_options
    )]
    #[serde(serialize_with = "as_options")]
    pub logrotate_stderr_options: u32,
}

impl LogFlags {
    /// Returns the log file that the agent writes.
    pub fn own_log(&self) -> Option<PathBuf> {
        self.log_dir.as_ref().map(|directory| directory.join("mesolith-agent.log"))
    }

    /// Returns the log file that is served as `/slave/log`.
    pub fn shown_log(&self) -> Option<PathBuf> {
        self.external_log_file.clone().or_else(|| self.own_log())
    }

    pub fn rotations(&self) -> Rotations {
        let of = |size: Option<u64>, kept| size.map(|size_bytes| Rotation { size_bytes, kept });
        Rotations {
            stdout: of(self.max_stdout_size, self.logrotate_stdout_options),
            stderr: of(self.max_stderr_size, self.logrotate_stderr_options),
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference to the field")]
fn as_options<S: Serializer>(count: &u32, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&format_args!("{ROTATE}{count}"))
}

/// Parses a rotation size.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let size = size_text::parse(text)?;
    let too_small = || format!("the minimum is {}", size_text::format(MIN_BYTES));
    if size < MIN_BYTES { Err(too_small()) } else { Ok(size) }
}

/// Parses the number of rotated files from logrotate options, one per line. Other directives are ignored.
pub fn parse_options(text: &str) -> Result<u32, String> {
    let Some(count) = directives(text).filter_map(|it| it.strip_prefix(ROTATE)).next_back() else {
        let is_directive = |it: &str| {
            it.starts_with(|first: char| first.is_ascii_lowercase()) && it != ROTATE.trim()
        };
        let is_valid = directives(text).next().is_some_and(is_directive);
        return if is_valid {
            Ok(1)
        } else {
            Err("expected logrotate directives, such as 'rotate 9'".to_owned())
        };
    };
    let count = count.trim().parse().ok().filter(|count| *count <= 1000);
    count.ok_or_else(|| "'rotate N' requires a number up to 1000".to_owned())
}

fn directives(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_counts_have_bounds() {
        assert_eq!((parse_size("4KB"), parse_size("10MB")), (Ok(4096), Ok(10 << 20)));
        parse_size("4095B").expect_err("too small");
        assert_eq!((parse_options("rotate 9"), parse_options("rotate 0")), (Ok(9), Ok(0)));
        assert_eq!(
            (parse_options("compress\n rotate 5"), parse_options("compress")),
            (Ok(5), Ok(1))
        );

        for invalid in ["", "9", "rotate -1", "rotate 1001"] {
            parse_options(invalid).expect_err(invalid);
        }
    }
}
