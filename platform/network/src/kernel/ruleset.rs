//! The contents of the nftables table, and the script that turns one version into another.
//!
//! Elements are numbers and addresses, so no text of a definition can reach a script.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::net::Ipv4Addr;

use super::tag::Tag;
use super::veth;
use crate::model::HostPort;

/// The family and name of the table.
pub(super) const TABLE: &str = "ip mesolith";
/// The chain that sends a TCP reset or an ICMP error.
pub(super) const REJECTION: &str = "rejection";

/// The key of an element, or its value in a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Term {
    Address(Ipv4Addr),
    Number(u32),
    Numbered(Ipv4Addr, u32),
    /// A source and a destination.
    Pair(Ipv4Addr, Ipv4Addr),
    /// A container's interface with its address.
    Source(Ipv4Addr),
    Port(HostPort),
    /// The verdict that picks one of this many endpoints.
    Pick(u32),
    /// The verdict that forwards a published port.
    Forward(HostPort),
    /// The verdict that rejects a packet.
    Reject,
    /// The verdicts that set one field of a tag, and return.
    SetTtl(u8),
    SetDscp(u8),
    /// The verdict that returns only if a packet has this tag.
    Expect(Tag),
}

impl Term {
    /// Returns the name of the chain that a verdict leads to.
    pub(super) fn chain(self) -> String {
        match self {
            Self::Pick(count) => format!("pick_{count}"),
            Self::Forward(port) => format!("port_{}_{}", port.protocol(), port.number),
            Self::Reject => REJECTION.to_owned(),
            Self::SetTtl(ttl) => format!("ttl_{ttl}"),
            Self::SetDscp(dscp) => format!("dscp_{dscp}"),
            Self::Expect(Tag { ttl, dscp, id }) => format!("expect_{ttl}_{dscp}_{id}"),
            _ => String::new(),
        }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Address(address) => address.fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Numbered(address, number) => write!(f, "{address} . {number}"),
            Self::Pair(from, to) => write!(f, "{from} . {to}"),
            Self::Source(address) => write!(f, "\"{}\" . {address}", veth::name(address)),
            Self::Port(port) => write!(f, "{} . {}", port.protocol(), port.number),
            Self::Pick(_) | Self::Forward(_) | Self::Reject => write!(f, "goto {}", self.chain()),
            Self::SetTtl(_) | Self::SetDscp(_) | Self::Expect(_) => {
                write!(f, "jump {}", self.chain())
            }
        }
    }
}

/// The elements of a set, or with values of a map.
pub(super) type Elements = BTreeMap<Term, Option<Term>>;

/// The chains and elements of the table.
#[derive(Debug, Default)]
pub(super) struct Ruleset {
    /// The rules of each chain, one per line.
    pub(super) chains: BTreeMap<String, String>,
    pub(super) sets: BTreeMap<&'static str, Elements>,
}

impl Ruleset {
    pub(super) fn add(&mut self, set: &'static str, key: Term, value: Option<Term>) {
        self.sets.entry(set).or_default().insert(key, value);
    }

    /// Maps an address to a verdict, whose chain has these rules.
    pub(super) fn dispatch(
        &mut self,
        (map, address): (&'static str, Ipv4Addr),
        verdict: Term,
        rules: impl FnOnce() -> String,
    ) {
        self.chains.entry(verdict.chain()).or_insert_with(rules);
        self.add(map, Term::Address(address), Some(verdict));
    }

    /// Returns the commands that turn `old` into this ruleset.
    pub(super) fn script_since(&self, old: &Self) -> String {
        let mut script = String::new();
        // Writing to a string cannot fail.
        let _ = self.write_since(old, &mut script);
        script
    }

    fn write_since(&self, old: &Self, script: &mut String) -> fmt::Result {
        let changed =
            || self.chains.iter().filter(|(name, rules)| old.chains.get(*name) != Some(*rules));
        for (name, _) in changed() {
            let verb = if old.chains.contains_key(name) { "flush" } else { "add" };
            writeln!(script, "{verb} chain {TABLE} {name}")?;
        }
        for (name, rules) in changed() {
            for rule in rules.lines().map(str::trim).filter(|it| !it.is_empty()) {
                writeln!(script, "add rule {TABLE} {name} {rule}")?;
            }
        }
        for (name, elements) in &old.sets {
            let keys = missing(elements, self.sets.get(name)).map(|(key, _)| key.to_string());
            write_elements(script, ("delete", name), &keys.collect::<Vec<_>>())?;
        }
        for (name, elements) in &self.sets {
            let added = missing(elements, old.sets.get(name)).map(|(key, value)| match value {
                Some(value) => format!("{key} : {value}"),
                None => key.to_string(),
            });
            write_elements(script, ("add", name), &added.collect::<Vec<_>>())?;
        }
        for name in old.chains.keys().filter(|it| !self.chains.contains_key(*it)) {
            writeln!(script, "flush chain {TABLE} {name}\ndelete chain {TABLE} {name}")?;
        }
        Ok(())
    }
}

/// Iterates over the elements that `other` lacks, or has with another value.
fn missing<'a>(
    elements: &'a Elements,
    other: Option<&'a Elements>,
) -> impl Iterator<Item = (&'a Term, &'a Option<Term>)> {
    let mut others = other.into_iter().flatten().peekable();
    elements.iter().filter(move |(key, value)| {
        while others.next_if(|(it, _)| it < key).is_some() {}
        others.peek() != Some(&(*key, *value))
    })
}

fn write_elements(
    script: &mut String,
    (verb, set): (&str, &str),
    elements: &[String],
) -> fmt::Result {
    if elements.is_empty() {
        return Ok(());
    }
    writeln!(script, "{verb} element {TABLE} {set} {{ {} }}", elements.join(", "))
}
