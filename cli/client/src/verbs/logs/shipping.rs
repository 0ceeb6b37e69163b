//! `mesolith log-shipping`: shows or changes where agents send the logs.

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use task_logs::api::Destination;

use crate::exit;
use crate::plain::{self, plain};
use crate::table::JsonFlag;
use crate::verbs::connection::{Masters, block_on};

/// Send the logs of all services and jobs to an OTLP or syslog receiver
///
/// Without arguments, it shows the receiver, and fails if a host has a problem with it.
#[derive(Debug, Args)]
pub(crate) struct LogShipping {
    /// `http[s]://HOST:PORT[/PATH]` for OTLP, or `syslog+tcp://HOST[:PORT]`, also with `tls` or `udp`
    url: Option<String>,

    /// Authenticate to an OTLP receiver with the headers in this stored secret, one `NAME: VALUE` per line
    #[arg(long, value_name = "SECRET", requires = "url")]
    headers_secret: Option<String>,

    /// Stop sending
    #[arg(long, conflicts_with = "url")]
    off: bool,

    #[command(flatten)]
    json: JsonFlag,

    #[command(flatten)]
    masters: Masters,
}

impl LogShipping {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let change = self.url.map(|url| {
            routes::SHIP_LOGS.with(&Destination { url, headers_secret: self.headers_secret })
        });
        let change = change.or(self.off.then_some(routes::STOP_LOG_SHIPPING));
        let is_change = change.is_some();
        let mut status = block_on(Box::pin(async {
            if let Some(change) = change {
                leader.call(change).await.context("cannot change log shipping")?;
            }
            leader.call(routes::LOG_SHIPPING).await.context("cannot show log shipping")
        }))?;
        if is_change {
            // The reports are about the previous receiver.
            status.problems.clear();
        }
        let mut stdout = io::stdout();
        if self.json.is_set {
            writeln!(stdout, "{}", plain::json(&status)?)?;
        } else {
            writeln!(stdout, "Receiver: {}", plain(status.url.as_deref().unwrap_or("none")))?;
            if let Some(name) = &status.headers_secret {
                writeln!(stdout, "Headers: the secret {}", plain(name))?;
            }
            for (host, problem) in &status.problems {
                writeln!(stdout, "{}: {}", plain(host), plain(problem))?;
            }
        }
        Ok(if status.problems.is_empty() { ExitCode::SUCCESS } else { exit::FAILED.into() })
    }
}
