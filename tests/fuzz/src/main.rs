//! The libFuzzer binary. It runs the target named in `FUZZ_TARGET`, and writes its seeds to `FUZZ_SEED_DIRECTORY`.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use fuzz::{TARGETS, Target, insert_edge_case};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

/// One in this many mutations inserts an edge case.
const EDGE_CASE_PERIOD: u32 = 4;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("FUZZ_TARGET names a target")
});

fn write_seeds() {
    let Some(directory) = env::var_os("FUZZ_SEED_DIRECTORY") else { return };
    for (index, seed) in (TARGET.seeds)().iter().enumerate() {
        let path = Path::new(&directory).join(format!("seed-{index}"));
        fs::write(path, seed).expect("a writable seed directory");
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});

fuzz_mutator!(|buffer: &mut [u8], size: usize, size_max: usize, random: u32| {
    if !random.is_multiple_of(EDGE_CASE_PERIOD) {
        return fuzzer_mutate(buffer, size, size_max);
    }
    let mutated = insert_edge_case(&buffer[..size], (random / EDGE_CASE_PERIOD) as usize);
    let size = mutated.len().min(size_max);
    buffer[..size].copy_from_slice(&mutated[..size]);
    size
});
