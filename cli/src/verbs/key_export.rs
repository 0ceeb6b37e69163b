//! `mesolith secret key export`: saves the keys in a master's work directory.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, ensure};
use cli_client::say::say;
use cli_client::verbs::key_file;
use keyring::Keyring;

pub(super) fn export(work_dir: &Path, file: &Path) -> anyhow::Result<()> {
    fs::read_dir(work_dir).with_context(|| format!("cannot read {}", work_dir.display()))?;
    let journal = [work_dir.to_owned(), work_dir.join("master")];
    let journal =
        journal.iter().find_map(|it| master::config::existing_journal(it)).with_context(|| {
            format!(
                "{} has no readable journal; run this as root on a master, with its --work-dir",
                work_dir.display()
            )
        })?;
    let keyring = Keyring::load(&journal)?;
    ensure!(!keyring.ids().is_empty(), "this master has no key yet; the first secret creates one");
    if file == Path::new("-") {
        return Ok(io::stdout().write_all(keyring.export(&BTreeSet::new()).as_bytes())?);
    }
    // Appending never loses a key that only the file has.
    let (earlier, saved) = if file.exists() { key_file::read(file)? } else { Default::default() };
    let separator = if earlier.is_empty() || earlier.ends_with('\n') { "" } else { "\n" };
    let written =
        OpenOptions::new().append(true).create(true).mode(0o600).open(file).and_then(|mut it| {
            write!(it, "{separator}{}", *keyring.export(&saved))?;
            it.sync_all()
        });
    written.with_context(|| format!("cannot write {}", file.display()))?;
    let ids = key_file::describe(keyring.ids().iter());
    say(&format!("saved the keys {ids} in {}; keep it apart from the backups", file.display()));
    Ok(())
}
