//! `mesolith replay step`: the debugger's terminal loop.

mod keys;
mod screen;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use replay::{Debugger, Moment};

use super::source::Source;

/// How long a search runs between redraws.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct Step {
    /// Start at this index, UTC time such as 2026-11-20T14:02:03Z, or now
    #[arg(long, value_name = "INDEX|TIME", default_value = "now", value_parser = Moment::beginning)]
    at: Moment,

    #[command(flatten)]
    pub(super) source: Source,
}

impl Step {
    pub(super) fn print(&self) -> anyhow::Result<()> {
        if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
            anyhow::bail!("step requires a terminal; use log or show instead");
        }
        let mut at = self.at;
        self.source.read(self.source.open()?, |journal| {
            let debugger = Debugger::new(journal, at)?;
            let debugger = debugger.context("the journal has no events")?;
            let mut terminal = ratatui::try_init()?;
            let ended = run(&mut terminal, debugger, &mut at);
            ratatui::restore();
            ended
        })
    }
}

/// Runs until the user quits, keeping `at` at the current position.
fn run(
    terminal: &mut DefaultTerminal,
    mut debugger: Debugger,
    at: &mut Moment,
) -> anyhow::Result<()> {
    while !debugger.is_over() {
        *at = Moment::Index(debugger.index()?);
        let began = Instant::now();
        while debugger.is_searching() && began.elapsed() < REDRAW_INTERVAL {
            debugger.search_on()?;
        }
        let view = debugger.view(screen::events_height(terminal.size()?.into()))?;
        terminal.draw(|frame| screen::draw(frame, &view))?;
        if debugger.is_searching() && !event::poll(Duration::ZERO)? {
            continue;
        }
        if let Event::Key(key) = event::read()?
            && key.is_press()
            && let Some(action) = keys::action(key, debugger.is_asking())
        {
            debugger.act(action)?;
        }
    }
    Ok(())
}
