//! Measures master restart time and replay speed.

use std::path::Path;
use std::time::Instant;

use clap::Args;
use statemachine::State;

use crate::cluster::masters::Masters;
use crate::cluster::population::Population;
use crate::cluster::spread::{spread, sync_ms};

#[derive(Debug, Args)]
pub(crate) struct Recovery {
    #[command(flatten)]
    population: Population,
    /// How often the master is killed
    #[arg(long, default_value_t = 7)]
    kills: usize,
}

impl Recovery {
    pub(crate) async fn run(self) {
        let mut masters = Masters::start(1, &self.population.flags()).await;
        let leader = masters.addresses[0].clone();
        self.population.join(&leader).await;
        let began = Instant::now();
        self.population.launch(&leader).await;
        let seconds = began.elapsed().as_secs_f64();
        println!(
            "{} tasks on {} agents, launched within {seconds:.0} s",
            self.population.tasks(),
            self.population.agents
        );
        let (mut times, mut syncs) = (Vec::new(), Vec::new());
        for _ in 0..self.kills {
            masters.kill(0);
            syncs.push(sync_ms());
            let began = Instant::now();
            masters.restart(0);
            masters.leader().await;
            times.push(began.elapsed().as_secs_f64());
        }
        println!("killed and started again, it serves after {} s", spread(times));
        println!("ms of one fdatasync meanwhile: {}", spread(syncs));
        masters.kill(0);
        apply_all(&masters.dir(0));
    }
}

/// Applies the whole history on one core.
fn apply_all(dir: &Path) {
    let (journal, mut state) = (replay::Journal::open(dir).expect("a journal"), State::default());
    let (began, mut events) = (Instant::now(), 0);
    for decided in journal.batches(0..=u64::MAX) {
        let (_, batch) = decided.expect("intact");
        events += batch.records.iter().map(|record| record.events.len()).sum::<usize>();
        batch.apply(&mut state);
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("{events} events folded on one core: {:.0} a second", events as f64 / seconds);
}
