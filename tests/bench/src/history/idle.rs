//! Measures the journal growth of a cluster whose frameworks decline every offer.
//!
//! The leader's core runs in virtual time and writes a real journal, once in each segment format.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use journal::Identity;
use master::leader::{Caller, Core, Input};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use statemachine::cluster::Lead;
use statemachine::offer::Decline;
use statemachine::testing::World;
use statemachine::{Batch, Command, Effect, Event, FrameworkMessage, State, Time};

use super::writer::Writer;

/// Fills one segment of the default size.
const PAYLOAD_BYTES: usize = 17 << 20;
/// The leader's timer interval.
const TICK_MS: u64 = 50;

#[derive(Debug, Args)]
pub(crate) struct Idle {
    /// Number of agents, of four sizes
    #[arg(long, default_value_t = 60)]
    agents: u64,
    /// Number of frameworks, each with its own role
    #[arg(long, default_value_t = 10)]
    frameworks: u64,
}

impl Idle {
    pub(crate) fn run(&self) {
        let batches = self.simulate();
        for level in [2, 3] {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let mut writer = Writer::open(dir.path());
            if level == 3 {
                Identity::raise_format(dir.path(), journal::LATEST_FORMAT).expect("writable");
            }
            batches.chunks(super::BATCHES).for_each(|batches| writer.write(batches.to_vec()));
            let (last, file) = first_segment(dir.path());
            writer.close();

            let journal = replay::Journal::open(dir.path()).expect("a journal");
            let stored: Vec<_> =
                journal.batches(0..=last).map(|it| it.expect("intact").1).collect();
            assert!(batches.starts_with(&stored), "the segment differs from what was written");
            let events = stored.iter().flat_map(|it| &it.records).flat_map(|it| &it.events);
            let declines = events.filter(|it| matches!(it, Event::OffersDeclined(_))).count();
            let [size, allocated] =
                [file.len(), file.blocks() * 512].map(|it| it as f64 / declines as f64);
            println!("feature level {level}: {declines} declines in {} entries", stored.len());
            println!(
                "  bytes per offer and decline: {allocated:.1} allocated, {size:.1} by file size"
            );
        }
    }

    fn registrations(&self) -> Vec<Command> {
        let mut world = World::new();
        let mut commands =
            vec![Lead { term: 1, leader: 1, cluster: "c".into(), public: None }.into()];
        for size in (0..self.agents).map(|number| 8_u64 << (number % 4)) {
            let resources = format!(
                "cpus:{size};mem:{};disk:{};ports:[31000-32000]",
                size * 3900,
                size * 51_000
            );
            commands.push(world.hello(None, &resources).into());
        }
        for number in 0..self.frameworks {
            commands.push(world.subscription(None, &[&format!("role-{number}")]).into());
        }
        commands
    }

    /// Each framework sends one DECLINE per offer with the default filter, 1 to 10 ms apart.
    fn simulate(&self) -> Vec<Batch> {
        let mut core = Core::new(State::default(), Arc::default());
        let (mut random, mut now) = (StdRng::seed_from_u64(1), 1_800_000_000_000_u64);
        let mut calls = BTreeMap::from([(now + 1, self.registrations())]);
        let (mut batches, mut bytes, mut last_calls) = (Vec::new(), 0, BTreeMap::new());
        while bytes < PAYLOAD_BYTES {
            now += 1;
            let Some(commands) =
                calls.remove(&now).or_else(|| now.is_multiple_of(TICK_MS).then(Vec::new))
            else {
                continue;
            };
            let inputs = commands.into_iter().map(|command| Input {
                command,
                caller: Caller::default(),
                ticket: (),
            });
            let (Some(proposal), _) = core.turn(Time(now), random.random(), inputs) else {
                continue;
            };
            bytes += proposal.payload.len();
            batches.push(Batch::decode(&proposal.payload).expect("valid"));
            let decided = core.committed(proposal.sequence).into_iter().flat_map(|it| it.decided);
            for effect in decided.flat_map(|it| it.effects) {
                let Effect::Framework { to, message: FrameworkMessage::Offers(offers), .. } =
                    effect
                else {
                    continue;
                };
                for offer in offers {
                    let at = last_calls.entry(to).or_insert(now);
                    *at = now.max(*at) + random.random_range(1..=10_u64);
                    let decline =
                        Decline { framework: to, offers: vec![offer.id], refuse_seconds: None };
                    calls.entry(*at).or_default().push(decline.into());
                }
            }
        }
        batches
    }
}

/// Waits for the first segment, and returns its last index and its file's metadata.
fn first_segment(dir: &Path) -> (u64, std::fs::Metadata) {
    let prefix = format!("history-{:020}-", 0);
    loop {
        for file in std::fs::read_dir(dir).expect("readable").flatten() {
            let name = file.file_name().to_string_lossy().into_owned();
            if let Some(last) = name.strip_prefix(&prefix).and_then(|it| it.strip_suffix(".redb")) {
                return (last.parse().expect("an index"), file.metadata().expect("readable"));
            }
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
