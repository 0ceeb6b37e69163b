//! Counts the Compose files that load as they do in Docker Compose, and prints the others.
//!
//! `cargo run -p compose --example compare -- FILE…`

#![expect(clippy::print_stdout, reason = "it reports its result")]

#[path = "../tests/loader/reference.rs"]
mod reference;

use std::path::Path;

use reference::Agreement;

fn main() -> std::io::Result<()> {
    let (mut loaded, mut rejected, mut different) = (0, 0, 0);
    for file in std::env::args().skip(1) {
        let file = std::path::absolute(file)?;
        let files = vec![file.to_string_lossy().into_owned()];
        let options = compose::Options {
            files,
            ..reference::options(file.parent().unwrap_or(Path::new("/")))
        };
        match reference::compare(&options)? {
            Agreement::Loaded => loaded += 1,
            Agreement::Rejected => rejected += 1,
            Agreement::Different(how) => {
                different += 1;
                println!("{}: {how}", file.display());
            }
        }
    }
    println!("{loaded} load identically, {rejected} are rejected by both, {different} differ");
    Ok(())
}
