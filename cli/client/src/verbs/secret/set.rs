//! `mesolith secret set`: reads a value from standard input, and follows the update of its services.

use std::io::{self, IsTerminal, Read, Write};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use keyring::Zeroizing;
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use platform_state::secrets::VALUE_BYTES_MAX;
use routes::types::Started;

use crate::client::Leader;
use crate::say::say;
use crate::verbs::service::{WaitFlags, print_prediction};

/// Create or change a secret from standard input, and update the services and jobs that use it
///
/// The value is stored exactly, with any final newline. A terminal is asked for one line, which is not shown.
#[derive(Debug, Args)]
pub(super) struct Set {
    /// Secret name, such as shop/password. Its first segment is the namespace or role that may use it
    #[arg(value_parser = super::name)]
    name: String,

    /// Accept an empty value
    #[arg(long)]
    allow_empty: bool,

    /// Show which services a new value would update, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Supersede a running deployment of the same services
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    wait: WaitFlags,
}

impl Set {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let Self { name, allow_empty, dry_run, force, wait } = self;
        let value = read(&name).context("cannot read standard input")?;
        ensure!(
            value.len() <= VALUE_BYTES_MAX,
            "the value must be at most {} KiB",
            VALUE_BYTES_MAX >> 10
        );
        ensure!(
            allow_empty || !value.is_empty(),
            "standard input is empty; pass --allow-empty to store that"
        );
        if value.strip_suffix(b"\n").is_some_and(|it| !it.contains(&b'\n')) {
            say("warning: the value ends with a newline, which is kept; `printf %s` adds none");
        }
        let change = routes::SET_SECRET.at(&name).query("force", &force).with_bytes(value.to_vec());
        if dry_run {
            print_prediction(&leader.call_as(change.query("dryRun", &true).request).await?)?;
            return Ok(ExitCode::SUCCESS);
        }
        let started: Option<Started> = leader.call(change).await?;
        say(&format!("stored the secret {name}"));
        wait.follow_all(leader, &Vec::from_iter(started.map(|it| it.deployment_id))).await
    }
}

fn read(name: &str) -> io::Result<Zeroizing<Vec<u8>>> {
    let (input, mut value) = (io::stdin(), Zeroizing::new(Vec::new()));
    if !input.is_terminal() {
        input.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut value)?;
        return Ok(value);
    }
    let usual = tcgetattr(&input)?;
    let mut hidden = usual.clone();
    hidden.local_flags.remove(LocalFlags::ECHO);
    hidden.local_flags.insert(LocalFlags::ECHONL);
    tcsetattr(&input, SetArg::TCSANOW, &hidden)?;
    let mut line = Zeroizing::new(String::new());
    let read = write!(io::stderr(), "Value of {name}: ").and_then(|()| input.read_line(&mut line));
    // Discards further pasted lines, which the shell would run.
    tcsetattr(&input, SetArg::TCSAFLUSH, &usual)?;
    read?;
    value.extend_from_slice(line.trim_end_matches(['\r', '\n']).as_bytes());
    Ok(value)
}
