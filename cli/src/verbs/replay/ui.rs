//! `mesolith replay ui`: serves the web UI from a journal.

use std::net::SocketAddr;

use anyhow::Context;
use clap::Args;
use cli_client::say::say;
use cli_client::verbs::block_on;
use master::config::AllocationFlags;
use replay::Moment;
use tokio::net::TcpListener;

use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Ui {
    #[command(flatten)]
    pub(super) source: Source,

    /// Address to serve on, without authentication. Port 0 selects a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0")]
    listen: SocketAddr,

    #[command(flatten)]
    allocation: AllocationFlags,
}

impl Ui {
    pub(super) fn serve(&self) -> anyhow::Result<()> {
        let (newest, journal) =
            self.source.read(self.source.open()?, |it| Ok((it.past(Moment::Now)?, it)))?;
        block_on(async {
            let listener = TcpListener::bind(self.listen)
                .await
                .with_context(|| format!("cannot listen on {}", self.listen))?;
            say(&format!("web UI: http://{}/ (press Ctrl-C to stop)", listener.local_addr()?));
            Ok(master::serve_journal(listener, journal, newest, self.allocation.settings()).await?)
        })
    }
}
