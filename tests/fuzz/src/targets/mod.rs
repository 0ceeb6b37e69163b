//! The table of targets. `tests/fuzz/run` takes their names from the files of this directory.

mod archives;
mod compose;
mod definitions;
mod docker;
mod identifiers;
mod messages;
mod patterns;
mod schedules;
mod tasks;
mod values;

/// A group of parsers that share a corpus.
#[derive(Debug)]
pub struct Target {
    pub name: &'static str,
    /// Parses an input, and returns whether it is valid.
    pub run: fn(&[u8]) -> bool,
    /// Returns the valid inputs that start the corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets, sorted by name.
pub const TARGETS: &[Target] = &[
    Target { name: "archives", run: archives::run, seeds: archives::seeds },
    Target { name: "compose", run: compose::run, seeds: compose::seeds },
    Target { name: "definitions", run: definitions::run, seeds: definitions::seeds },
    Target { name: "docker", run: docker::run, seeds: docker::seeds },
    Target { name: "identifiers", run: identifiers::run, seeds: identifiers::seeds },
    Target { name: "messages", run: messages::run, seeds: messages::seeds },
    Target { name: "patterns", run: patterns::run, seeds: patterns::seeds },
    Target { name: "schedules", run: schedules::run, seeds: schedules::seeds },
    Target { name: "tasks", run: tasks::run, seeds: tasks::seeds },
    Target { name: "values", run: values::run, seeds: values::seeds },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_parses() {
        let mut rejected = Vec::new();
        for Target { name, run, seeds } in TARGETS {
            let seeds = seeds();
            assert!(!seeds.is_empty(), "{name} has no seeds");
            let invalid = seeds.iter().filter(|seed| !run(seed));
            rejected.extend(invalid.map(|seed| format!("{name}: {}", seed.escape_ascii())));
        }
        assert!(rejected.is_empty(), "{}", rejected.join("\n"));
    }
}
