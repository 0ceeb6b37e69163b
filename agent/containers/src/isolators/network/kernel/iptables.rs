//! Maintains the agent's iptables rules.
//!
//! The rules are in chains named `MESOLITH-<built-in chain>`, which all agents of a host share. Each has a comment
//! that identifies its owner, so it can be deleted without any other record.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};

/// Serializes the changes of all agents on the host.
const LOCK_FILE: &str = "/run/mesolith-network.lock";

const RESTORE_INTERVAL: Duration = Duration::from_secs(10);

/// The table and name of a built-in chain.
type Hook = (&'static str, &'static str);

/// One rule, in the syntax of `iptables-restore`.
#[derive(Debug, Clone)]
pub(crate) struct Rule {
    hook: Hook,
    text: String,
    is_fallback: bool,
}

impl Rule {
    /// Creates a rule that precedes the existing rules of other owners.
    pub(crate) fn new(table: &'static str, chain: &'static str, text: String) -> Self {
        Self { hook: (table, chain), text, is_fallback: false }
    }

    /// Places the rule after the rules of other owners.
    pub(crate) fn fallback(self) -> Self {
        Self { is_fallback: true, ..self }
    }

    /// Creates the rules that redirect matching connections to a host address, from other hosts and from this one.
    pub(crate) fn forward(matches: &str, target: &str) -> [Self; 2] {
        let text =
            format!("{matches} -m addrtype --dst-type LOCAL -j DNAT --to-destination {target}");
        ["PREROUTING", "OUTPUT"].map(|chain| Self::new("nat", chain, text.clone()))
    }

    /// Creates the rules that let the containers behind `interface` connect out, and be reached only on forwarded ports.
    pub(crate) fn gateway(interface: &str) -> Vec<Self> {
        let forwarded = "-m conntrack --ctstate RELATED,ESTABLISHED,DNAT";
        vec![
            // `route_localnet` would otherwise expose the host's loopback services.
            Self::new("raw", "PREROUTING", format!("-i {interface} -d 127.0.0.0/8 -j DROP")),
            Self::new("raw", "PREROUTING", format!("-i {interface} -s 127.0.0.0/8 -j DROP")),
            Self::new("filter", "FORWARD", format!("-o {interface} {forwarded} -j ACCEPT")),
            Self::new("filter", "FORWARD", format!("-o {interface} -j DROP")),
            Self::new("filter", "FORWARD", format!("-i {interface} -j ACCEPT")).fallback(),
        ]
    }
}

/// Exclusive access to the host's rules.
#[derive(Debug)]
pub(crate) struct Firewall {
    lock: File,
}

impl Firewall {
    pub(crate) fn lock() -> io::Result<Self> {
        let lock = File::options().append(true).create(true).mode(0o600).open(LOCK_FILE);
        let lock =
            lock.map_err(|error| io::Error::other(format!("cannot open {LOCK_FILE}: {error}")))?;
        lock.lock()?;
        Ok(Self { lock })
    }

    /// Replaces the host rules of an owner, atomically for each table. They are restored if a firewall reload deletes them.
    pub(crate) fn replace(&self, owner: &str, rules: &[Rule]) -> io::Result<()> {
        static RESTORER: Once = Once::new();
        RESTORER.call_once(|| drop(std::thread::Builder::new().spawn(restore_periodically)));
        installed().remove(owner);
        self.replace_here(owner, rules)?;
        if !rules.is_empty() {
            installed().insert(owner.to_owned(), rules.to_vec());
        }
        Ok(())
    }

    /// Restores the rules of each owner that has lost some.
    fn restore(&self) -> io::Result<()> {
        let (all, saved) = (installed().clone(), save()?);
        for (owner, rules) in all {
            if !is_intact(&saved, &owner, &rules) {
                tracing::warn!(owner, "restoring deleted firewall rules");
                self.replace_here(&owner, &rules)?;
            }
        }
        Ok(())
    }

    /// Replaces the rules of an owner in the calling thread's network namespace, once.
    pub(crate) fn replace_here(&self, owner: &str, rules: &[Rule]) -> io::Result<()> {
        let script = changes(&save()?, owner, rules);
        if script.is_empty() {
            return Ok(());
        }
        let input = File::from(memfd_create("rules", MemfdFlags::CLOEXEC)?);
        input.write_all_at(script.as_bytes(), 0)?;
        let mut restore = Command::new(program("iptables-restore")?);
        // The child keeps the lock if the agent is killed.
        restore.args(["--noflush", "--wait=30"]).stdin(input).stdout(self.lock.try_clone()?);
        run(&mut restore).map(drop)
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

/// Locks the host rules that this process has installed, by owner. They change only under the [`Firewall`] lock.
fn installed() -> MutexGuard<'static, BTreeMap<String, Vec<Rule>>> {
    static INSTALLED: Mutex<BTreeMap<String, Vec<Rule>>> = Mutex::new(BTreeMap::new());
    INSTALLED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn restore_periodically() {
    loop {
        std::thread::sleep(RESTORE_INTERVAL);
        if installed().is_empty() {
            continue;
        }
        if let Err(error) = Firewall::lock().and_then(|firewall| firewall.restore()) {
            tracing::warn!(%error, "cannot restore firewall rules");
        }
    }
}

fn save() -> io::Result<String> {
    run(&mut Command::new(program("iptables-save")?))
}

/// Returns the lines of one table in the output of `iptables-save`.
fn table_lines<'a>(saved: &'a str, table: &str) -> Vec<&'a str> {
    let lines = saved.lines().skip_while(|line| line.strip_prefix('*') != Some(table));
    lines.take_while(|line| *line != "COMMIT").collect()
}

/// Returns whether an owner's rules exist, and each of their tables still jumps to their chain.
fn is_intact(saved: &str, owner: &str, rules: &[Rule]) -> bool {
    let has_jump = |rule: &Rule| {
        let (table, chain) = rule.hook;
        let jump = format!("-A {chain} -j MESOLITH-{chain}");
        table_lines(saved, table).iter().any(|line| line.starts_with(&jump))
    };
    saved.matches(&label(owner)).count() >= rules.len() && rules.iter().all(has_jump)
}

/// Returns the start of the comments of an owner's rules.
fn label(owner: &str) -> String {
    format!("mesolith-{}", fingerprint(owner))
}

/// Fails if iptables is not installed.
pub(crate) fn check() -> io::Result<()> {
    program("iptables-restore").map(drop)
}

/// Builds the `iptables-restore` script that turns the `saved` rules of an owner into `rules`.
fn changes(saved: &str, owner: &str, rules: &[Rule]) -> String {
    let owner = label(owner);
    let comment = format!("{owner}-{}", fingerprint(&format!("{rules:?}")));
    let mut script = String::new();
    for table in ["raw", "filter", "nat"] {
        let section = table_lines(saved, table);
        let has = |start: String| section.iter().any(|line| line.starts_with(&start));
        let wanted: Vec<_> = rules.iter().filter(|rule| rule.hook.0 == table).collect();
        let mut lines = Vec::new();
        for chain in
            wanted.iter().map(|rule| rule.hook.1).collect::<std::collections::BTreeSet<_>>()
        {
            if !has(format!(":MESOLITH-{chain} ")) {
                lines.push(format!("-N MESOLITH-{chain}"));
            }
            if !has(format!("-A {chain} -j MESOLITH-{chain}")) {
                // Operators restrict container traffic in DOCKER-USER, which must stay ahead.
                let mut existing =
                    section.iter().filter(|it| it.starts_with(&format!("-A {chain} ")));
                let position =
                    existing.position(|it| it.ends_with("-j DOCKER-USER")).map_or(1, |it| it + 2);
                lines.push(format!("-I {chain} {position} -j MESOLITH-{chain}"));
            }
        }
        let old: Vec<_> = section.iter().filter(|line| line.contains(&owner)).collect();
        if old.len() != wanted.len() || !old.iter().all(|line| line.contains(&comment)) {
            lines.extend(old.iter().map(|line| line.replacen("-A", "-D", 1)));
            let inserted = wanted.iter().rev().filter(|it| !it.is_fallback).map(|it| ("-I", it));
            let appended = wanted.iter().filter(|it| it.is_fallback).map(|it| ("-A", it));
            lines.extend(inserted.chain(appended).map(|(verb, rule)| {
                format!(
                    "{verb} MESOLITH-{} -m comment --comment {comment} {}",
                    rule.hook.1, rule.text
                )
            }));
        }
        if !lines.is_empty() {
            let _ = writeln!(script, "*{table}\n{}\nCOMMIT", lines.join("\n"));
        }
    }
    script
}

/// Hashes text for use in a comment. Clients choose container ids, so those never appear in a rule.
fn fingerprint(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let number = digest.as_ref()[..8].iter().fold(0_u64, |sum, byte| sum << 8 | u64::from(*byte));
    format!("{number:016x}")
}

fn program(name: &str) -> io::Result<PathBuf> {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut candidates =
        path.split(':').chain(["/usr/sbin", "/sbin"]).map(|it| Path::new(it).join(name));
    let found = candidates.find(|program| program.is_absolute() && program.exists());
    found.ok_or_else(|| {
        io::Error::other(format!("cannot find {name}; install the iptables package"))
    })
}

fn run(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let (program, cause) =
        (command.get_program().display(), String::from_utf8_lossy(&output.stderr));
    Err(io::Error::other(format!("{program} failed: {}", cause.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_in_another_table_does_not_hide_a_deleted_one() {
        let rules = [Rule::new("nat", "PREROUTING", "-j RETURN".to_owned())];
        let jump = "-A PREROUTING -j MESOLITH-PREROUTING\n";
        let rule = format!("-A MESOLITH-PREROUTING -m comment --comment {}-0\n", label("web"));
        let check = |nat: &str| {
            is_intact(&format!("*raw\n{jump}COMMIT\n*nat\n{nat}COMMIT\n"), "web", &rules)
        };
        assert!(check(&format!("{jump}{rule}")));
        assert!(!check(&rule));
        assert!(!check(jump));
    }
}
