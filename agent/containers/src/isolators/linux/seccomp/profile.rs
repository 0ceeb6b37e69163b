//! Compiles Docker-format seccomp profiles to BPF.
//!
//! A filter has one match action and one default action. A profile with more actions becomes several filters, and the
//! kernel applies the strictest result.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use agent_shim::container::seccomp::Filter;
use agent_sys::capabilities::members;
use protocol::json::is_misspelling;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};
use serde::Deserialize;
use serde_json::Value;

use super::abi::{self, Abi};

/// The optional keys that determine which calls a rule matches.
const RULE_KEYS: [&str; 5] = ["names", "name", "args", "includes", "excludes"];
const ARGUMENT_KEYS: [&str; 1] = ["valueTwo"];
const SELECTOR_KEYS: [&str; 3] = ["caps", "arches", "minKernel"];

/// The calls that the built-in profile denies, and with which a shim sets up a container.
const SETUP_CALLS: [&str; 14] = [
    "chroot",
    "fsconfig",
    "fsmount",
    "fsopen",
    "keyctl",
    "mount",
    "mount_setattr",
    "move_mount",
    "open_tree",
    "pivot_root",
    "sethostname",
    "setns",
    "umount2",
    "unshare",
];

/// Selects the calls that a set of filters decides about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Whole,
    /// The native [`SETUP_CALLS`].
    Setup,
    Rest,
}

impl Part {
    fn has(self, abi: Abi, name: &str) -> bool {
        let is_setup = matches!(abi, Abi::Native) && SETUP_CALLS.contains(&name);
        self == Self::Whole || is_setup == (self == Self::Setup)
    }
}

/// A profile in Docker's JSON format.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Profile {
    default_action: Action,
    default_errno_ret: Option<u32>,
    architectures: Option<Vec<String>>,
    arch_map: Option<Vec<ArchMapping>>,
    syscalls: Option<Vec<Rule>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ArchMapping {
    sub_architectures: Option<Vec<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    #[serde(default)]
    names: Vec<String>,
    /// The legacy field for a single call.
    name: Option<String>,
    action: Action,
    errno_ret: Option<u32>,
    args: Option<Vec<Argument>>,
    #[serde(default)]
    includes: Selector,
    #[serde(default)]
    excludes: Selector,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum Action {
    #[serde(rename = "SCMP_ACT_ALLOW")]
    Allow,
    #[serde(rename = "SCMP_ACT_ERRNO")]
    Errno,
    #[serde(rename = "SCMP_ACT_KILL", alias = "SCMP_ACT_KILL_THREAD")]
    KillThread,
    #[serde(rename = "SCMP_ACT_KILL_PROCESS")]
    KillProcess,
    #[serde(rename = "SCMP_ACT_TRAP")]
    Trap,
    #[serde(rename = "SCMP_ACT_LOG")]
    Log,
}

/// A condition on one argument of a system call.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    index: u8,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: Operator,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum Operator {
    #[serde(rename = "SCMP_CMP_NE")]
    Ne,
    #[serde(rename = "SCMP_CMP_LT")]
    Lt,
    #[serde(rename = "SCMP_CMP_LE")]
    Le,
    #[serde(rename = "SCMP_CMP_EQ")]
    Eq,
    #[serde(rename = "SCMP_CMP_GE")]
    Ge,
    #[serde(rename = "SCMP_CMP_GT")]
    Gt,
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    MaskedEq,
}

/// The conditions under which a rule is included or excluded.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Selector {
    caps: Vec<String>,
    arches: Vec<String>,
    /// A version such as `4.8`.
    min_kernel: Option<String>,
}

/// System call numbers, each with alternative conditions. A call without conditions always matches.
#[derive(Debug, Default)]
struct Calls(BTreeMap<i64, Vec<SeccompRule>>);

impl Profile {
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let profile: Self = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        // Other unknown keys are ignored, but this one would drop every rule.
        let keys: serde_json::Map<String, Value> = serde_json::from_slice(text).unwrap_or_default();
        match keys.keys().find(|key| *key != "syscalls" && is_misspelling(key, "syscalls")) {
            Some(key) if profile.syscalls.is_none() => {
                Err(format!("unknown key '{key}'; did you mean 'syscalls'?"))
            }
            _ => {
                keys.get("syscalls").into_iter().flat_map(items).try_for_each(check_rule)?;
                Ok(profile)
            }
        }
    }

    /// Compiles the filters for a container that holds these capabilities.
    pub(super) fn compile(&self, held: u64) -> Result<Vec<Filter>, String> {
        self.compile_part(held, Part::Whole)
    }

    /// Like [`Self::compile`] for the built-in profile, but also returns how many of the first filters a shim can install in
    /// itself. The kernel takes longer to install a filter the more calls it names.
    pub(super) fn compile_divided(&self, held: u64) -> Result<(Vec<Filter>, usize), String> {
        let mut filters = self.compile_part(held, Part::Rest)?;
        let shared = filters.len();
        filters.extend(self.compile_part(held, Part::Setup)?);
        Ok((filters, shared))
    }

    /// Compiles filters that leave all other calls to the default action.
    fn compile_part(&self, held: u64, part: Part) -> Result<Vec<Filter>, String> {
        let mapped =
            self.arch_map.iter().flatten().flat_map(|it| it.sub_architectures.iter().flatten());
        let has_i386 = cfg!(target_arch = "x86_64")
            && mapped.chain(self.architectures.iter().flatten()).any(|it| it == "SCMP_ARCH_X86");
        let i386 = has_i386.then(|| self.programs(held, Abi::I386, part)).transpose()?;
        let mut i386 = i386.into_iter().flatten();
        let native = self.programs(held, Abi::Native, part)?.into_iter();
        Ok(native.map(|native| Filter::new(abi::dispatch(native, i386.next()))).collect())
    }

    /// Compiles one program per action, in the same order for every ABI.
    fn programs(&self, held: u64, abi: Abi, part: Part) -> Result<Vec<BpfProgram>, String> {
        let default = self.default_action.seccomp(self.default_errno_ret);
        let mut named = Calls::default();
        let mut by_action: Vec<(SeccompAction, Calls)> = Vec::new();
        for rule in self.syscalls.iter().flatten().filter(|rule| rule.applies(held)) {
            let action = rule.action.seccomp(rule.errno_ret);
            let listed = || rule.names.iter().chain(&rule.name);
            let is_foreign = part == Part::Setup && !listed().any(|it| part.has(Abi::Native, it));
            if action == default || is_foreign {
                continue;
            }
            let conditions = rule.conditions(abi)?;
            // Unknown names belong to other architectures.
            let numbers = listed().filter(|name| part.has(abi, name));
            let mut calls =
                (action != SeccompAction::Allow).then(|| group(&mut by_action, &action));
            for number in numbers.filter_map(|name| abi.number(name)) {
                named.add(number, &conditions);
                if let Some(calls) = &mut calls {
                    calls.add(number, &conditions);
                }
            }
        }
        if default != SeccompAction::Allow {
            let filter = named.compile(default, SeccompAction::Allow)?;
            let others = by_action.into_iter();
            let others = others.map(|(action, calls)| calls.compile(SeccompAction::Allow, action));
            return std::iter::once(Ok(filter)).chain(others).collect();
        }
        let all = by_action.into_iter();
        all.map(|(action, calls)| calls.compile(SeccompAction::Allow, action)).collect()
    }
}

fn items(list: &Value) -> &[Value] {
    match list {
        Value::Array(items) => items.as_slice(),
        _ => &[],
    }
}

/// Rejects a rule that would lose its system calls or one of its conditions to a misspelled key.
fn check_rule(rule: &Value) -> Result<(), String> {
    check_keys(rule, &RULE_KEYS)?;
    check_keys(&rule["includes"], &SELECTOR_KEYS)?;
    check_keys(&rule["excludes"], &SELECTOR_KEYS)?;
    items(&rule["args"]).iter().try_for_each(|argument| check_keys(argument, &ARGUMENT_KEYS))
}

/// Rejects an unknown key that has a value and resembles one of the `known` keys that the object lacks.
fn check_keys(object: &Value, known: &[&str]) -> Result<(), String> {
    let Some(object) = object.as_object() else { return Ok(()) };
    for (key, value) in object {
        let is_empty = value.is_null()
            || value.as_u64() == Some(0)
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(serde_json::Map::is_empty);
        if is_empty || known.contains(&key.as_str()) {
            continue;
        }
        let mut absent = known.iter().copied().filter(|name| !object.contains_key(*name));
        if let Some(meant) = absent.find(|name| is_misspelling(key, name)) {
            return Err(format!("unknown key '{key}' in a rule; did you mean '{meant}'?"));
        }
    }
    Ok(())
}

fn group<'a>(groups: &'a mut Vec<(SeccompAction, Calls)>, action: &SeccompAction) -> &'a mut Calls {
    let existing = groups.iter().position(|(existing, _)| existing == action);
    let index = existing.unwrap_or_else(|| {
        groups.push((action.clone(), Calls::default()));
        groups.len() - 1
    });
    &mut groups[index].1
}

impl Calls {
    fn add(&mut self, number: i64, conditions: &[SeccompRule]) {
        match self.0.entry(number) {
            Entry::Vacant(entry) => {
                entry.insert(conditions.to_vec());
            }
            Entry::Occupied(mut entry) if conditions.is_empty() => entry.get_mut().clear(),
            Entry::Occupied(entry) if entry.get().is_empty() => {}
            Entry::Occupied(mut entry) => entry.get_mut().extend_from_slice(conditions),
        }
    }

    fn compile(self, others: SeccompAction, these: SeccompAction) -> Result<BpfProgram, String> {
        let (always, conditional): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.0.into_iter().partition(|(_, rules)| rules.is_empty());
        let numbers: Vec<u32> = always.into_keys().map(|number| number as u32).collect();
        let action = u32::from(these.clone());
        let compile = || {
            let architecture = std::env::consts::ARCH.try_into()?;
            BpfProgram::try_from(SeccompFilter::new(conditional, others, these, architecture)?)
        };
        let program = compile().map_err(|error| error.to_string())?;
        Ok(abi::with_ranges(program, &numbers, action))
    }
}

impl Action {
    /// Converts the action. `errno` defaults to `EPERM`.
    fn seccomp(self, errno: Option<u32>) -> SeccompAction {
        match self {
            Self::Allow => SeccompAction::Allow,
            Self::Errno => SeccompAction::Errno(errno.unwrap_or(libc::EPERM as u32)),
            Self::KillThread => SeccompAction::KillThread,
            Self::KillProcess => SeccompAction::KillProcess,
            Self::Trap => SeccompAction::Trap,
            Self::Log => SeccompAction::Log,
        }
    }
}

impl Rule {
    fn applies(&self, held: u64) -> bool {
        let held: Vec<String> = members(held).iter().map(ToString::to_string).collect();
        let has = |name: &String| held.contains(name);
        let Selector { caps, arches, min_kernel } = &self.includes;
        caps.iter().all(has)
            && !self.excludes.caps.iter().any(has)
            && (arches.is_empty() || arches.iter().any(|name| is_host_architecture(name)))
            && !self.excludes.arches.iter().any(|name| is_host_architecture(name))
            && min_kernel.as_deref().is_none_or(|min| kernel() >= version(min))
    }

    fn conditions(&self, abi: Abi) -> Result<Vec<SeccompRule>, String> {
        let arguments = self.args.as_deref().unwrap_or_default();
        let conditions: Vec<_> =
            arguments.iter().map(|it| it.condition(abi)).collect::<Result<_, _>>()?;
        let has_alternatives = arguments.iter().enumerate().any(|(position, argument)| {
            arguments[..position].iter().any(|earlier| earlier.index == argument.index)
        });
        let rules = if has_alternatives {
            conditions.into_iter().map(|condition| SeccompRule::new(vec![condition])).collect()
        } else if conditions.is_empty() {
            Ok(Vec::new())
        } else {
            SeccompRule::new(conditions).map(|rule| vec![rule])
        };
        rules.map_err(|error| error.to_string())
    }
}

impl Argument {
    fn condition(&self, abi: Abi) -> Result<SeccompCondition, String> {
        let (operator, value) = match self.op {
            Operator::Ne => (SeccompCmpOp::Ne, self.value),
            Operator::Lt => (SeccompCmpOp::Lt, self.value),
            Operator::Le => (SeccompCmpOp::Le, self.value),
            Operator::Eq => (SeccompCmpOp::Eq, self.value),
            Operator::Ge => (SeccompCmpOp::Ge, self.value),
            Operator::Gt => (SeccompCmpOp::Gt, self.value),
            // The first value is the mask.
            Operator::MaskedEq => (SeccompCmpOp::MaskedEq(self.value), self.value_two),
        };
        SeccompCondition::new(self.index, abi.argument_length(), operator, value)
            .map_err(|error| error.to_string())
    }
}

/// Returns whether `name` is Docker's name for the host's architecture.
fn is_host_architecture(name: &str) -> bool {
    let ours = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    name == ours
}

fn kernel() -> (u32, u32) {
    nix::sys::utsname::uname().map_or((0, 0), |name| version(&name.release().to_string_lossy()))
}

/// Parses the major and minor number of a kernel version.
fn version(text: &str) -> (u32, u32) {
    let mut numbers = text.split(|character: char| !character.is_ascii_digit());
    let mut next = || numbers.next().and_then(|number| number.parse().ok()).unwrap_or(0);
    (next(), next())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the number of filters that a profile compiles to.
    fn check(profile: &str, held: u64, expected: Result<usize, &str>) {
        let compiled = Profile::parse(profile.as_bytes()).and_then(|profile| profile.compile(held));
        match (compiled.map(|filters| filters.len()), expected) {
            (Err(error), Err(text)) => assert!(error.contains(text), "{error}"),
            (compiled, expected) => {
                assert_eq!(compiled, expected.map_err(str::to_owned), "{profile}");
            }
        }
    }

    #[test]
    fn a_misspelled_rule_list_is_rejected() {
        check(
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscall":[]}"#,
            0,
            Err("did you mean 'syscalls'"),
        );
        check(r#"{"defaultAction":"SCMP_ACT_ALLOW","comment":"","syscalls":null}"#, 0, Ok(0));
    }

    #[test]
    fn a_misspelled_key_of_a_rule_is_rejected_unless_it_is_empty() {
        let argument = r#""name":"clone","args":[{"index":0,"value":1,"op":"SCMP_CMP_MASKED_EQ","#;
        for (keys, expected) in [
            (r#""nams":["mount"]"#.to_owned(), Err("did you mean 'names'")),
            (r#""name":"mount","arg":[{"index":0}]"#.to_owned(), Err("did you mean 'args'")),
            (r#""name":"mount","exclude":{"caps":["A"]}"#.to_owned(), Err("mean 'excludes'")),
            (r#""name":"mount","includes":{"cap":["A"]}"#.to_owned(), Err("did you mean 'caps'")),
            (format!(r#"{argument}"value_two":1}}]"#), Err("did you mean 'valueTwo'")),
            (format!(r#"{argument}"value_two":0}}]"#), Ok(1)),
            (r#""name":"mount","arg":[],"comment":"x","errno":"EPERM""#.to_owned(), Ok(1)),
        ] {
            let rule = format!(r#"{{"action":"SCMP_ACT_ERRNO",{keys}}}"#);
            let profile = format!(r#"{{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{rule}]}}"#);
            check(&profile, 0, expected);
        }
    }

    #[test]
    fn each_action_becomes_a_filter() {
        let rule = |names: &str, action: &str| {
            format!(r#"{{"names":[{names}],"action":"SCMP_ACT_{action}","args":null}}"#)
        };
        let profile = |default: &str, rules: &[String]| {
            format!(r#"{{"defaultAction":"SCMP_ACT_{default}","syscalls":[{}]}}"#, rules.join(","))
        };
        check(&profile("ALLOW", &[]), 0, Ok(0));
        let [read, write] = [rule(r#""read""#, "ALLOW"), rule(r#""write","moon""#, "KILL")];
        check(&profile("ALLOW", &[read.clone(), write.clone()]), 0, Ok(1));
        check(&profile("ERRNO", &[read.clone(), write]), 0, Ok(2));
        check(&profile("ERRNO", &[read]), 0, Ok(1));
        check(&profile("MOON", &[]), 0, Err("unknown variant"));
        check("{}", 0, Err("defaultAction"));
    }

    #[test]
    fn includes_and_excludes_select_rules() {
        let profile = |selector: &str| {
            format!(
                r#"{{"defaultAction":"SCMP_ACT_ALLOW",
                "syscalls":[{{"name":"mount","action":"SCMP_ACT_ERRNO",{selector}}}]}}"#
            )
        };
        let sys_admin = 1 << 21;
        check(&profile(r#""excludes":{"caps":["CAP_SYS_ADMIN"]}"#), 0, Ok(1));
        check(&profile(r#""excludes":{"caps":["CAP_SYS_ADMIN"]}"#), sys_admin, Ok(0));
        check(&profile(r#""includes":{"caps":["CAP_SYS_ADMIN"]}"#), 0, Ok(0));
        check(&profile(r#""includes":{"arches":["s390x"]}"#), 0, Ok(0));
        check(&profile(r#""includes":{"minKernel":"4.8"}"#), 0, Ok(1));
        check(&profile(r#""includes":{"minKernel":"999.1"}"#), 0, Ok(0));
        assert!(version("6.18.44-fc") > version("6.2"));
    }

    #[test]
    fn the_built_in_profile_divides_into_shared_filters_and_a_single_other() {
        let profile = Profile::parse(super::super::DEFAULT).expect("valid");
        assert!(matches!(profile.default_action, Action::Allow), "each part allows the other");
        for held in [0, u64::MAX] {
            let (filters, shared) = profile.compile_divided(held).expect("compiled");
            let whole = profile.compile(held).expect("compiled");
            assert_eq!((shared, filters.len()), (whole.len(), whole.len() + 1));
        }
        for abi in [Abi::Native, Abi::I386] {
            for name in SETUP_CALLS.into_iter().chain(["bpf"]) {
                assert_ne!(Part::Setup.has(abi, name), Part::Rest.has(abi, name));
            }
        }
    }

    #[test]
    fn an_unconditional_rule_overrides_conditions() {
        let condition =
            SeccompCondition::new(0, Abi::Native.argument_length(), SeccompCmpOp::Eq, 1)
                .expect("one");
        let rule = [SeccompRule::new(vec![condition]).expect("a rule")];
        for (first, second, left) in [(&rule[..], &[][..], 0), (&[], &rule, 0), (&rule, &rule, 2)] {
            let mut calls = Calls::default();
            calls.add(1, first);
            calls.add(1, second);
            assert_eq!(calls.0[&1].len(), left);
        }
    }
}
