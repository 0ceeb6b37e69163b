//! Merges the excerpts of many logs by time, so that consecutive pages have each line once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::Page;
use crate::read::{Excerpt, Positions};

/// The state of a query between two pages. The client holds it, so any master can continue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The time of the first page.
    pub began: u64,
    /// The agents that have a selected log, by their numbers. `None` is one that has not responded yet.
    pub agents: BTreeMap<u32, Option<Positions>>,
}

impl Cursor {
    /// Fills a page with the excerpts of some agents, up to the time that all of them have reached.
    pub fn advance(&mut self, agents: BTreeMap<u32, Vec<Excerpt>>, page: &mut Page) {
        let horizon = agents.values().flatten().filter_map(|excerpt| excerpt.paused_at).min();
        let mut entries = Vec::new();
        for (agent, excerpts) in agents {
            let mut positions = Positions::new();
            for mut excerpt in excerpts {
                // A log keeps its own order, even if its host's clock was set back.
                let mut latest = 0;
                for (position, entry) in excerpt.entries {
                    latest = latest.max(entry.time);
                    if horizon.is_some_and(|horizon| latest > horizon) {
                        excerpt.end = position;
                        break;
                    }
                    entries.push((latest, entry));
                }
                page.is_known = true;
                page.is_cut |= excerpt.is_cut;
                page.missed_bytes = page.missed_bytes.saturating_add(excerpt.missed_bytes);
                positions.insert(excerpt.log, excerpt.end);
            }
            if positions.is_empty() {
                self.agents.remove(&agent);
            } else {
                self.agents.insert(agent, Some(positions));
            }
        }
        entries.sort_by_key(|(time, _)| *time);
        page.entries = entries.into_iter().map(|(_, entry)| entry).collect();
        page.has_more = horizon.is_some();
    }
}
