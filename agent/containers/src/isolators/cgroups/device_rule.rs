//! Device access rules, rendered as text for cgroups v1 and as an eBPF program for cgroups v2.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use agent_shim::container::docker::DeviceNode;
use nix::sys::stat::{major, minor};
use protocol::v1::DeviceAccess;

/// The access bits (`BPF_DEVCG_ACC_*`) and their letters.
const ACCESS_LETTERS: [(u32, char); 3] = [(READ, 'r'), (WRITE, 'w'), (MAKE_NODE, 'm')];
const MAKE_NODE: u32 = 1;
const READ: u32 = 2;
const WRITE: u32 = 4;
const ALL_ACCESS: u32 = MAKE_NODE | READ | WRITE;

/// Allows some kinds of access to block or character devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rule {
    is_block: bool,
    /// `None` matches any.
    major: Option<u32>,
    /// `None` matches any.
    minor: Option<u32>,
    modes: u32,
}

const fn usable(major: u32, minor: Option<u32>) -> Rule {
    Rule { is_block: false, major: Some(major), minor, modes: ALL_ACCESS }
}

const fn nodes(is_block: bool) -> Rule {
    Rule { is_block, major: None, minor: None, modes: MAKE_NODE }
}

/// The default rules: `mknod` of any device, which does not open it, and full access to these.
pub(super) const HARMLESS: [Rule; 14] = [
    nodes(false),
    nodes(true),
    usable(1, Some(3)),    // null
    usable(1, Some(5)),    // zero
    usable(1, Some(7)),    // full
    usable(1, Some(8)),    // random
    usable(1, Some(9)),    // urandom
    usable(5, Some(0)),    // tty
    usable(5, Some(1)),    // console
    usable(5, Some(2)),    // ptmx
    usable(4, Some(0)),    // tty0
    usable(4, Some(1)),    // tty1
    usable(136, None),     // pts/*
    usable(10, Some(200)), // net/tun
];

/// Unrestricted access, for privileged containers.
pub(super) const EVERYTHING: [Rule; 2] =
    [Rule { modes: ALL_ACCESS, ..nodes(false) }, Rule { modes: ALL_ACCESS, ..nodes(true) }];

impl Rule {
    /// Creates the rule for a node. `access` is a subset of `rwm`.
    pub(super) fn of_node(node: &DeviceNode, access: &str) -> Self {
        Self {
            is_block: node.mode & libc::S_IFMT == libc::S_IFBLK,
            modes: ACCESS_LETTERS
                .iter()
                .filter(|(_, letter)| access.contains(*letter))
                .map(|(mode, _)| mode)
                .sum(),
            ..usable(major(node.number) as u32, Some(minor(node.number) as u32))
        }
    }

    /// Returns whether this rule is for the same device, and allows all reads and writes that `other` does.
    pub(super) fn covers(&self, other: &Self) -> bool {
        Self { modes: other.modes, ..*self } == *other
            && other.modes & !(self.modes | MAKE_NODE) == 0
    }

    pub(super) fn is_console(&self) -> bool {
        matches!((self.major, self.minor), (Some(4), _) | (Some(5), Some(1)))
    }

    /// Creates the rule for full access to a character device.
    pub(super) fn of_device(path: &Path) -> io::Result<Self> {
        let device = fs::metadata(path)?.rdev();
        Ok(usable(major(device) as u32, Some(minor(device) as u32)))
    }

    /// Creates the rule for an entry of `--allowed-devices`.
    pub(super) fn of(allowed: &DeviceAccess) -> Result<Self, String> {
        let path = allowed.device.path();
        let invalid = |why: &str| format!("'{path}' in --allowed-devices {why}");
        let device =
            fs::metadata(path).map_err(|error| invalid(&format!("cannot be read: {error}")))?;
        let kind = device.file_type();
        if !kind.is_block_device() && !kind.is_char_device() {
            return Err(invalid("is not a device"));
        }
        let access = &allowed.access;
        let modes = [(access.read(), READ), (access.write(), WRITE), (access.mknod(), MAKE_NODE)];
        let modes = modes.iter().filter(|(is_allowed, _)| *is_allowed).map(|(_, mode)| mode).sum();
        if modes == 0 {
            return Err(invalid("has no access mode"));
        }
        let number = |part: u64| Some(part as u32);
        let (major, minor) = (number(major(device.rdev())), number(minor(device.rdev())));
        Ok(Self { is_block: kind.is_block_device(), major, minor, modes })
    }
}

/// The format of `devices.allow`.
impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_block { 'b' } else { 'c' };
        let number = |part: Option<u32>| part.map_or("*".to_owned(), |part| part.to_string());
        let modes = ACCESS_LETTERS
            .iter()
            .filter(|(mode, _)| self.modes & mode != 0)
            .map(|(_, letter)| letter);
        let modes: String = modes.collect();
        write!(formatter, "{kind} {}:{} {modes}", number(self.major), number(self.minor))
    }
}

/// An eBPF instruction (RFC 9669).
pub(super) type Instruction = [u8; 8];

/// Registers: the kernel's context, the fields of the request, and the access bits that a rule denies.
const CONTEXT: u8 = 1;
const KIND: u8 = 2;
const REQUESTED: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;
const DENIED: u8 = 6;

/// Builds a program that returns 1 if a rule allows the request, and 0 otherwise.
pub(super) fn program(rules: &[Rule]) -> Vec<Instruction> {
    let instruction = |code: u8, target: u8, source: u8, offset: i16, number: i32| {
        let [low, high] = offset.to_le_bytes();
        let [a, b, c, d] = number.to_le_bytes();
        [code, source << 4 | target, low, high, a, b, c, d]
    };
    let load = |target, offset| instruction(0x61, target, CONTEXT, offset, 0);
    let and = |target, bits| instruction(0x57, target, 0, 0, bits);
    let skip_unless = |target, number, count| instruction(0x55, target, 0, count, number);
    let verdict = |number| [instruction(0xb7, 0, 0, 0, number), instruction(0x95, 0, 0, 0, 0)];
    let shift = instruction(0x77, REQUESTED, 0, 0, 16);
    // The context has three 32-bit words: `access << 16 | type`, major and minor.
    let mut program = vec![load(KIND, 0), load(REQUESTED, 0), load(MAJOR, 4), load(MINOR, 8)];
    program.extend([and(KIND, 0xffff), shift]);
    for rule in rules {
        let number = |register, number: Option<u32>| number.map(|number| (register, number as i32));
        let kind = if rule.is_block { 1 } else { 2 };
        let tests = [Some((KIND, kind)), number(MAJOR, rule.major), number(MINOR, rule.minor)];
        let tests: Vec<_> = tests.into_iter().flatten().chain([(DENIED, 0)]).collect();
        program.push(instruction(0xbf, DENIED, REQUESTED, 0, 0));
        program.push(and(DENIED, !(rule.modes as i32)));
        // A failed comparison jumps past this rule's return.
        for (left, (register, number)) in (1..=tests.len() as i16).rev().zip(tests) {
            program.push(skip_unless(register, number, left + 1));
        }
        program.extend(verdict(1));
    }
    program.extend(verdict(0));
    program
}

#[cfg(test)]
mod tests {
    use protocol::v1::Device;
    use protocol::v1::device_access::Access;

    use super::*;

    fn check(path: &str, (read, write): (bool, bool), expected: Result<&str, &str>) {
        let device = Device { path: Some(path.to_owned()), number: None };
        let access = Access { read: Some(read), write: Some(write), mknod: None };
        let rule = Rule::of(&DeviceAccess { device, access }).map(|rule| rule.to_string());
        match (rule, expected) {
            (Err(error), Err(text)) => assert!(error.contains(text), "{error}"),
            (rule, expected) => assert_eq!(rule.as_deref().map_err(String::as_str), expected),
        }
    }

    #[test]
    fn devices_are_named_by_their_numbers() {
        check("/dev/null", (true, true), Ok("c 1:3 rw"));
        check("/dev/zero", (true, false), Ok("c 1:5 r"));
        check("/dev/null", (false, false), Err("no access mode"));
        check("/etc/passwd", (true, true), Err("is not a device"));
        check("/dev/no-such", (true, true), Err("cannot be read"));
        assert_eq!(nodes(true).to_string(), "b *:* m");
        assert_eq!(usable(136, None).to_string(), "c 136:* rwm");
    }

    /// Interprets a program like the kernel.
    fn run(program: &[Instruction], kind: u32, modes: u32, major: u32, minor: u32) -> i64 {
        let context = [modes << 16 | kind, major, minor];
        let (mut registers, mut next) = ([0_i64; 11], 0);
        loop {
            let [code, pair, low, high, a, b, c, d] = program[next];
            let (target, source) = ((pair & 15) as usize, (pair >> 4) as usize);
            let offset = i16::from_le_bytes([low, high]);
            let number = i64::from(i32::from_le_bytes([a, b, c, d]));
            next += 1;
            match code {
                0x61 => registers[target] = context[offset as usize / 4].into(),
                0x57 => registers[target] &= number,
                0x77 => registers[target] >>= number,
                0xb7 => registers[target] = number,
                0xbf => registers[target] = registers[source],
                0x55 if registers[target] != number => next += offset as usize,
                0x55 => {}
                0x95 => return registers[0],
                _ => panic!("no such instruction: {code:x}"),
            }
        }
    }

    #[test]
    fn the_ebpf_program_implements_the_rules() {
        let zero_to_read = Rule { modes: READ, ..usable(1, Some(5)) };
        let program = program(&[nodes(false), zero_to_read, usable(136, None)]);
        let check = |(kind, modes, major, minor), expected| {
            let verdict = run(&program, kind, modes, major, minor);
            assert_eq!(verdict == 1, expected, "{kind} {modes} {major}:{minor}");
        };
        let (block, character) = (1, 2);
        check((character, MAKE_NODE, 8, 0), true);
        check((block, MAKE_NODE, 8, 0), false);
        check((character, READ, 1, 5), true);
        check((character, READ | WRITE, 1, 5), false);
        check((character, READ, 1, 6), false);
        check((character, READ, 2, 5), false);
        check((character, ALL_ACCESS, 136, 77), true);
        check((block, READ, 136, 77), false);
    }
}
