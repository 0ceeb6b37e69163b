//! `mesolith replay step`: the debugger's terminal loop.

mod keys;
mod screen;

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use crossterm::event::{self, Event};
use crossterm::{cursor, execute, queue, terminal};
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
            run(debugger, &mut at)
        })
    }
}

/// Restores the terminal when it is dropped.
struct Restore;

impl Drop for Restore {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode();
        let _ = execute!(io::stdout(), terminal::LeaveAlternateScreen, cursor::Show);
    }
}

/// Runs until the user quits, keeping `at` at the current position.
fn run(mut debugger: Debugger, at: &mut Moment) -> anyhow::Result<()> {
    let (_restore, mut output) = (Restore, io::BufWriter::new(io::stdout()));
    terminal::enable_raw_mode()?;
    execute!(output, terminal::EnterAlternateScreen, cursor::Hide)?;
    while !debugger.is_over() {
        *at = Moment::Index(debugger.index()?);
        let began = Instant::now();
        while debugger.is_searching() && began.elapsed() < REDRAW_INTERVAL {
            debugger.search_on()?;
        }
        let (width, height) = terminal::size()?;
        let view = debugger.view(screen::events_height(height.into()))?;
        for (number, row) in (0..height).zip(screen::draw(&view, width.into(), height.into())) {
            queue!(output, cursor::MoveTo(0, number))?;
            output.write_all(row.as_bytes())?;
        }
        output.flush()?;
        if debugger.is_searching() && !event::poll(Duration::ZERO)? {
            continue;
        }
        if let Event::Key(key) = event::read()?
            && key.kind == event::KeyEventKind::Press
            && let Some(action) = keys::action(key, debugger.is_asking())
        {
            debugger.act(action)?;
        }
    }
    Ok(())
}
