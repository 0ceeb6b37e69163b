//! `mesolith replay ui`: serves the web UI from a journal.

use std::net::SocketAddr;

use anyhow::Context;
use clap::Args;
use cli_client::say::say;
use cli_client::verbs::block_on;
use master::config::AllocationFlags;
use protocol_server::exposure::{ExposureFlags, Gate};
use replay::Moment;
use tokio::net::TcpListener;

use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Ui {
    #[command(flatten)]
    pub(super) source: Source,

    /// Address to serve on; any but a loopback address requires --allow-unauthenticated. Port 0 selects a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0")]
    listen: SocketAddr,

    #[command(flatten)]
    allocation: AllocationFlags,

    #[command(flatten)]
    exposure: ExposureFlags,
}

impl Ui {
    pub(super) fn serve(&self) -> anyhow::Result<()> {
        let exposure = self.exposure.without_authentication();
        exposure.check(Some(self.listen.ip()), &[])?;
        let (newest, journal) =
            self.source.read(self.source.open()?, |it| Ok((it.past(Moment::Now)?, it)))?;
        block_on(async {
            let listener = TcpListener::bind(self.listen)
                .await
                .with_context(|| format!("cannot listen on {}", self.listen))?;
            say(&format!("web UI: http://{}/ (press Ctrl-C to stop)", listener.local_addr()?));
            let gate = Gate::new(&exposure, None);
            Ok(master::serve_journal(listener, gate, journal, newest, self.allocation.settings())
                .await?)
        })
    }
}
