//! Collects a daemon's settings from all sources, by precedence.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Display;

use clap::{Arg, ArgAction, Command};
use cli_client::flags::{holds, is_named, near_miss};
use cli_client::plain::plain;

use super::mesos_only;

/// Deprecated Mesos names, other than the `slave` spellings.
const RENAMED: [(&str, &str); 4] = [
    ("allowed-capabilities", "effective-capabilities"),
    ("authenticate", V0_AUTHENTICATION),
    ("authenticate-http", "authenticate-http-readwrite"),
    ("user-sorter", "role-sorter"),
];
/// An alias here, but a flag of its own in Mesos, so a configuration may set both.
pub(super) const V0_AUTHENTICATION: &str = "authenticate-frameworks";
/// Flags whose values may contain passwords.
const CONFIDENTIAL: [&str; 3] = ["docker-config", "executor-environment-variables", "modules"];

/// The kinds of sources, lowest precedence first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Fallback,
    MesosVariable,
    LibprocessVariable,
    MesolithVariable,
    WrapperVariable,
    File,
    CommandLine,
}

#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) value: String,
    pub(super) source: Source,
    /// The flag, variable or file, as the operator wrote it.
    pub(super) origin: String,
}

impl Setting {
    pub(super) fn new(source: Source, origin: impl Display, value: impl Into<String>) -> Self {
        Self { value: value.into(), source, origin: origin.to_string() }
    }
}

/// The result of checking a configuration.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Ignored or suspicious settings.
    pub(crate) notices: Vec<String>,
    /// Reasons not to start.
    pub(crate) problems: Vec<String>,
    /// The settings in effect, with their origins and without passwords.
    pub(crate) settings: Vec<String>,
}

impl Report {
    /// Formats all problems as one message.
    pub(crate) fn message(&self) -> String {
        let problems: Vec<_> = self
            .problems
            .iter()
            .map(|it| plain(&protocol::redact::uri_passwords(it)).to_string())
            .collect();
        format!("invalid configuration:\n  - {}\n", problems.join("\n  - "))
    }
}

pub(super) struct Settings<'a> {
    pub(super) root: &'a Command,
    pub(super) daemon: &'a Command,
    /// By canonical name. Only a repeatable flag has several values.
    values: BTreeMap<String, Vec<Setting>>,
    /// Flags that were given an invalid value.
    pub(super) rejected: BTreeSet<String>,
    report: Report,
}

impl<'a> Settings<'a> {
    pub(super) fn new(root: &'a Command, daemon: &'a Command) -> Self {
        Self {
            root,
            daemon,
            values: BTreeMap::new(),
            rejected: BTreeSet::new(),
            report: Report::default(),
        }
    }

    pub(super) fn is_master(&self) -> bool {
        self.daemon.get_name() == "master"
    }

    pub(super) fn flags(&self) -> impl Iterator<Item = &'a Arg> + use<'a> {
        self.daemon.get_arguments().chain(self.root.get_arguments())
    }

    pub(super) fn flag(&self, name: &str) -> Option<&'a Arg> {
        self.flags().find(|flag| is_named(flag, name))
    }

    /// Returns the canonical name of a flag of this daemon, in any spelling.
    pub(super) fn canonical(&self, spelling: &str) -> Option<String> {
        let name = normalize(spelling);
        let name = RENAMED.iter().find(|(old, _)| *old == name).map_or(name.as_str(), |it| it.1);
        match self.flag(name) {
            Some(_) if name == V0_AUTHENTICATION => Some(name.to_owned()),
            Some(flag) => flag.get_long().map(str::to_owned),
            None => mesos_only::names(self.is_master()).find(|it| *it == name).map(str::to_owned),
        }
    }

    /// Returns `; did you mean --flag?` if a flag has a similar name.
    pub(super) fn suggestion(&self, spelling: &str) -> Option<String> {
        self.similar_flag(spelling).map(|name| format!("; did you mean --{name}?"))
    }

    pub(super) fn similar_flag(&self, spelling: &str) -> Option<&'a str> {
        let mut names: Vec<&str> = mesos_only::names(self.is_master()).collect();
        for flag in self.flags() {
            names.extend(flag.get_long_and_visible_aliases().unwrap_or_default());
        }
        near_miss::closest(&normalize(spelling), names)
    }

    /// Adds a flag as written on a command line, where a boolean needs no value and may start with `no-`.
    pub(super) fn add(
        &mut self,
        source: Source,
        origin: &str,
        spelling: &str,
        value: Option<String>,
    ) {
        let negated = normalize(spelling).strip_prefix("no-").and_then(|it| self.canonical(it));
        let is_negated = negated.is_some();
        let Some(name) = negated.or_else(|| self.canonical(spelling)) else {
            let tip = self.suggestion(spelling).unwrap_or_default();
            return self.problem(origin, format!("unknown {} flag{tip}", self.daemon.get_name()));
        };
        let value = match value {
            Some(_) if is_negated => return self.problem(origin, "takes no value"),
            Some(value) => value,
            None if self.flag(&name).is_none_or(holds::<bool>) => (!is_negated).to_string(),
            None => return self.problem(origin, format!("--{name} requires a value")),
        };
        self.set(&name, Setting::new(source, origin, value));
    }

    /// Sets a flag, unless a source of higher precedence has.
    pub(super) fn set(&mut self, name: &str, new: Setting) {
        let repeats =
            self.flag(name).is_some_and(|it| matches!(it.get_action(), ArgAction::Append));
        let values = self.values.entry(name.to_owned()).or_default();
        match values.first().filter(|old| old.source >= new.source) {
            None => *values = vec![new],
            Some(old) if old.source > new.source || old.value == new.value => {}
            Some(_) if repeats && new.source == Source::CommandLine => values.push(new),
            Some(old) => {
                let conflict = format!("conflicts with another value in {}", old.origin);
                self.problem(&new.origin, conflict);
            }
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Setting> {
        self.values.get(name)?.first()
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Setting> {
        self.values.remove(name)?.pop()
    }

    /// Replaces each value by the result of `change`. `None` removes the setting, and an error rejects it.
    pub(super) fn rewrite(
        &mut self,
        mut change: impl FnMut(&mut Self, &str, &Setting) -> Result<Option<String>, String>,
    ) {
        for (name, values) in std::mem::take(&mut self.values) {
            for setting in values {
                match change(self, &name, &setting) {
                    Ok(Some(value)) => self
                        .values
                        .entry(name.clone())
                        .or_default()
                        .push(Setting { value, ..setting }),
                    Ok(None) => {}
                    Err(problem) => {
                        self.problem(&setting.origin, problem);
                        self.rejected.insert(name.clone());
                    }
                }
            }
        }
    }

    pub(super) fn notice(&mut self, origin: &str, text: impl Display) {
        self.report.notices.push(format!("{origin}: {text}"));
    }

    pub(super) fn problem(&mut self, origin: &str, text: impl Display) {
        self.report.problems.push(format!("{origin}: {text}"));
    }

    /// Returns the settings as command-line words.
    pub(super) fn finish(mut self) -> (Vec<OsString>, Report) {
        let mut words = Vec::new();
        for (name, values) in &self.values {
            for Setting { value, origin, .. } in values {
                words.push(format!("--{name}={value}").into());
                let is_hidden = is_confidential(name, value);
                let value =
                    protocol::redact::uri_passwords(if is_hidden { "(hidden)" } else { value });
                if name != "check" {
                    self.report.settings.push(format!("--{name}={value}  # {origin}"));
                }
            }
        }
        (words, self.report)
    }
}

/// Returns whether a flag's value may contain a password.
pub(super) fn is_confidential(name: &str, value: &str) -> bool {
    CONFIDENTIAL.contains(&name) || value.starts_with(zookeeper::SCHEME) && value.contains('@')
}

fn normalize(spelling: &str) -> String {
    spelling.to_ascii_lowercase().replace('_', "-").replace("slave", "agent")
}
