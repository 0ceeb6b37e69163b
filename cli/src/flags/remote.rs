//! Applies the rules of `--check` to the flags of a running Mesos daemon.
//!
//! The daemon runs on another host, so nothing here reads a file, runs a command or probes the kernel.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{Command, FromArgMatches};
use modules::LoadError;
use protocol::redact::uri_passwords;

use super::command_line::accept_booleans;
use super::settings::{Setting, Settings, Source, is_confidential};
use super::{DAEMONS, mesos_only, reported, stock_modules, translate, values};

/// Flags for which Mesos reports a directory or protobuf's text format instead of the configured JSON.
const OPAQUE: [&str; 8] = [
    "acls",
    "default-container-dns",
    "default-container-info",
    "firewall-rules",
    "image-gc-config",
    "modules",
    "modules-dir",
    "rate-limits",
];

/// How Mesolith would treat a flag or module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Rejected,
    /// Only `--check` on the daemon's host can decide.
    Unchecked,
    /// It is ignored, or has another effect.
    Differs,
}

/// The verdict on one flag or module.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FlagFinding {
    pub(crate) verdict: Verdict,
    /// A flag with its leading dashes, or a module.
    pub(crate) subject: String,
    pub(crate) reason: String,
}

impl FlagFinding {
    pub(crate) fn new(verdict: Verdict, subject: &str, reason: &str) -> Self {
        Self { verdict, subject: subject.to_owned(), reason: uri_passwords(reason).into_owned() }
    }
}

/// Checks the flags of any number of daemons.
pub(crate) struct RemoteChecker {
    root: Command,
}

impl RemoteChecker {
    /// Takes the definition of the whole command line.
    pub(crate) fn new(root: Command) -> Self {
        let mut root = accept_booleans(root);
        // The environment of this process is not the daemon's.
        for daemon in DAEMONS {
            root = root.mut_subcommand(daemon, |it| it.mut_args(|flag| flag.env(None)));
        }
        Self { root }
    }

    /// Returns the findings for the flags of a `master` or an `agent`.
    pub(crate) fn check(&self, daemon: &str, flags: &BTreeMap<String, String>) -> Vec<FlagFinding> {
        let Some(command) = self.root.find_subcommand(daemon) else { return Vec::new() };
        let mut settings = Settings::new(&self.root, command);
        for (name, value) in flags {
            if !reported::is_unset(name, value) {
                settings.add(Source::CommandLine, &format!("--{name}"), name, Some(value.clone()));
            }
        }
        let mut found = remove_unreadable(&mut settings);
        // A configuration cannot be parsed without the required flags. The placeholders are never opened.
        settings.set("work-dir", Setting::new(Source::Fallback, "--work_dir", "unused"));
        report_differences(&mut settings);
        stock_modules::translate(&mut settings);
        translate::apply(&mut settings);
        mesos_only::apply(&mut settings);
        validate(&mut settings);
        if !settings.is_master() {
            settings.set("master", Setting::new(Source::Fallback, "--master", "unused:5050"));
        }
        // This flag belongs to the root command, so the daemon's command does not parse it.
        settings.take("logging-level");
        let (words, report) = settings.finish();
        for (verdict, messages) in
            [(Verdict::Rejected, report.problems), (Verdict::Differs, report.notices)]
        {
            let parts = messages.iter().filter_map(|message| message.split_once(": "));
            found.extend(parts.map(|(origin, text)| FlagFinding::new(verdict, origin, text)));
        }
        found.extend(check_configuration(command, words).unwrap_or_else(|_| {
            let reason = "cannot check the selected modules; run --check on the host";
            vec![FlagFinding::new(Verdict::Unchecked, "--modules", reason)]
        }));
        found
    }
}

/// Removes every value that a flag's parser could open as a file, and converts the others to the syntax of the command
/// line. Returns the flags whose JSON is not reported.
fn remove_unreadable(settings: &mut Settings<'_>) -> Vec<FlagFinding> {
    let mut unchecked = Vec::new();
    settings.rewrite(|settings, name, setting| {
        let value = setting.value.trim();
        let Some(flag) = settings.flag(name) else { return Ok(Some(value.to_owned())) };
        Ok(if name == "modules" && value.starts_with("libraries {") {
            Some(reported::manifest(value))
        } else if OPAQUE.contains(&name) {
            let reason = "Mesos does not report its JSON; run --check on the host";
            unchecked.push(FlagFinding::new(Verdict::Unchecked, &setting.origin, reason));
            None
        } else if name == "whitelist" || value.starts_with('/') || value.starts_with("file://") {
            None
        } else if flag.get_value_delimiter() == Some(',') {
            Some(reported::list(value)).filter(|list| !list.is_empty())
        } else {
            Some(value.to_owned())
        })
    });
    unchecked
}

/// Reports valid settings that have another effect in Mesolith. `--check` has no notice for them, because they are
/// normal in a Mesolith configuration.
fn report_differences(settings: &mut Settings<'_>) {
    let value = |name: &str| settings.get(name).map_or_default(|it| it.value.clone());
    let lists = |name: &str, item: &str| value(name).split(',').any(|it| it.trim() == item);
    let differences = [
        (
            value("isolation") == "posix/cpu,posix/mem",
            "--isolation",
            "the default limits CPU, memory and processes; for no limits, set posix/cpu,posix/mem explicitly",
        ),
        (
            lists("isolation", "network/port_mapping"),
            "--isolation",
            "under network/port_mapping, 127.0.0.1 is private to the container",
        ),
        (
            lists("containerizers", "docker"),
            "--containerizers",
            "DOCKER containers run without a Docker daemon",
        ),
        (!value("roles").is_empty(), "--roles", "restricts frameworks, but not quotas and weights"),
        (
            settings.is_master()
                && value("hostname").is_empty()
                && value("hostname-lookup") == "true",
            "--hostname_lookup",
            "off by default, and does not use reverse DNS; set --hostname to advertise a name",
        ),
    ];
    for (applies, origin, text) in differences {
        if applies {
            settings.notice(origin, text);
        }
    }
}

/// Rejects invalid values. Isolators are parsed one by one, so that each unsupported isolator is reported.
fn validate(settings: &mut Settings<'_>) {
    settings.rewrite(|settings, name, setting| {
        let Some(flag) = settings.flag(name) else { return Ok(None) };
        if name == "isolation" {
            let mut accepted = Vec::new();
            for isolator in setting.value.split(',') {
                match values::check(flag, isolator) {
                    Ok(()) => accepted.push(isolator),
                    Err(cause) => settings.problem(&setting.origin, cause),
                }
            }
            return Ok(Some(accepted.join(",")));
        }
        match values::check(flag, &setting.value) {
            Ok(()) => Ok(Some(setting.value.clone())),
            // A parser's error may quote the value.
            Err(_) if is_confidential(name, &setting.value) => {
                Err("invalid value; run --check on the host for the cause".to_owned())
            }
            Err(cause) => Err(cause),
        }
    });
}

/// Runs the checks of a parsed configuration that do not depend on the host. The words name no manifest, so every
/// selected module is reported.
fn check_configuration(
    command: &Command,
    words: Vec<OsString>,
) -> Result<Vec<FlagFinding>, clap::Error> {
    let words = std::iter::once(OsString::from("check")).chain(words);
    // A flag may require another whose value was a path.
    let matches = command.clone().ignore_errors(true).try_get_matches_from(words)?;
    let mut found = Vec::new();
    let mut reject = |flag: &str, reason: &str| {
        let subject = format!("--{}", flag.replace('-', "_"));
        found.push(FlagFinding::new(Verdict::Rejected, &subject, reason));
    };
    let (errors, ip, exposure) = if command.get_name() == "master" {
        let config = master::Flags::from_arg_matches(&matches)?;
        (config.modules.check(), config.ip, config.exposure())
    } else {
        let config = agent::Flags::from_arg_matches(&matches)?;
        if let Err(error) = protocol::resource::parse(&config.resources, &config.default_role) {
            reject("resources", &error.to_string());
        }
        if let Err(error) = protocol::attribute::parse(&config.attributes) {
            reject("attributes", &error.to_string());
        }
        // Mesolith also accepts a path here, but Mesos only a module.
        if let Some(name) = &config.secrets.secret_resolver {
            reject("secret-resolver", &not_built_in(&name.to_string_lossy()));
        }
        (config.check_modules(), config.ip, config.exposure())
    };
    for error in errors {
        if let LoadError::Unknown { flag, name, .. } = error {
            reject(flag, &not_built_in(&name));
        }
    }
    if let Some(restriction) = exposure.restriction() {
        // Without `--ip`, Mesos listens on all addresses.
        let is_local = ip.is_some_and(|ip| ip.is_loopback());
        let verdict = if is_local { Verdict::Differs } else { Verdict::Rejected };
        let reason = format!("without authentication, Mesolith {restriction}");
        found.push(FlagFinding::new(verdict, "--ip", &reason));
    }
    Ok(found)
}

fn not_built_in(name: &str) -> String {
    format!(
        "'{name}' is not built in, and C++ modules cannot be loaded (see docs/reference/frameworks/modules.md)"
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::verbs::Arguments;

    const MODULES: &str = r#"libraries {
  file: "/usr/lib/libexample"
  modules {
    name: "com_example_Hook"
    parameters {
      key: "token"
      value: "hunter2"
    }
  }
  modules {
    name: "org_apache_mesos_LogrotateContainerLogger"
    parameters {
      key: "logrotate_stdout_options"
      value: "rotate 9\npostrotate hunter2"
    }
    parameters {
      key: "logrotate_stderr_options"
      value: "rotate 9\n"
    }
  }
}
"#;

    fn check(daemon: &str, flags: &[(&str, &str)]) -> Vec<FlagFinding> {
        let flags = [("allow_unauthenticated", "true")].iter().chain(flags);
        let flags = flags.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let mut found = RemoteChecker::new(Arguments::command()).check(daemon, &flags);
        found.sort();
        found
    }

    fn subjects(found: &[FlagFinding], verdict: Verdict) -> String {
        let selected = found.iter().filter(|it| it.verdict == verdict);
        selected.map(|it| it.subject.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_daemon_without_authentication_needs_the_flag() {
        let closed = ("allow_unauthenticated", "false");
        for daemon in DAEMONS {
            let found = check(daemon, &[closed]);
            assert_eq!(subjects(&found, Verdict::Rejected), "--ip");
            assert!(found[0].reason.contains("--allow-unauthenticated"), "{found:?}");
            let found = check(daemon, &[closed, ("ip", "127.0.0.1")]);
            assert_eq!(subjects(&found, Verdict::Differs), "--ip");
        }
        let realms = ["http_readonly", "http_readwrite", "http_executors"];
        let names = realms.map(|realm| format!("authenticate_{realm}"));
        let flags: Vec<_> = names.iter().map(|it| (it.as_str(), "true")).chain([closed]).collect();
        assert_eq!(check("agent", &flags), []);
    }

    #[test]
    fn defaults_are_listed_only_if_the_behavior_differs() {
        let found = check(
            "agent",
            &[
                ("docker_ignore_runtime", "false"),
                ("docker_remove_delay", "6hrs"),
                ("docker_socket", "/run/other.sock"),
                ("frameworks_home", ""),
                ("help", "false"),
                ("isolation", "posix/cpu,posix/mem"),
                ("launcher_dir", "/usr/local/libexec/mesos"),
                ("logging_level", "INFO"),
                ("nvidia_gpu_devices", "[ 0, 1 ]"),
                ("strict", "true"),
                ("work_dir", "/var/lib/mesos"),
            ],
        );
        assert_eq!(subjects(&found, Verdict::Differs), "--docker_socket --isolation");
        assert_eq!(found.len(), 2, "{found:?}");
    }

    #[test]
    fn each_isolator_hook_and_module_is_listed_without_secrets() {
        let found = check(
            "agent",
            &[
                ("container_logger", "org_apache_mesos_LogrotateContainerLogger"),
                ("executor_environment_variables", r#""hunter2""#),
                ("hooks", "com_example_Hook"),
                ("isolation", "cgroups/net_cls,cgroups/cpu,volume/csi,filesystem/shared,com_x"),
                ("master", "zk://user:hunter2@"),
                ("modules", MODULES),
                ("secret_resolver", "com_example_Vault"),
            ],
        );
        assert_eq!(
            subjects(&found, Verdict::Rejected),
            "--executor_environment_variables --hooks --isolation --isolation --isolation --master \
             --secret_resolver com_example_Hook"
        );
        assert_eq!(
            subjects(&found, Verdict::Differs),
            "--container_logger --isolation org_apache_mesos_LogrotateContainerLogger parameter \
             logrotate_stdout_options"
        );
        assert!(!format!("{found:?}").contains("hunter2"), "{found:?}");
    }

    #[test]
    fn master_flags_are_checked() {
        let found = check(
            "master",
            &[
                ("acls", "permissive: false\n"),
                ("allocator", "com_example_Allocator"),
                ("authenticate_frameworks", "true"),
                ("authenticate_http_frameworks", "false"),
                ("authorizers", "local"),
                ("fair_sharing_excluded_resource_names", "{ gpus, x }"),
                ("modules_dir", "/etc/mesos/modules"),
                ("quorum", "2"),
                ("registry_strict", "true"),
                ("zk", "file:///etc/mesos/zk"),
            ],
        );
        assert_eq!(subjects(&found, Verdict::Rejected), "--allocator --registry_strict");
        assert_eq!(subjects(&found, Verdict::Unchecked), "--acls --modules_dir");
        assert_eq!(subjects(&found, Verdict::Differs), "--authenticate_http_frameworks");
    }

    #[test]
    fn no_flag_opens_a_local_file_or_runs_a_command() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let missing = directory.path().join("missing").display().to_string();
        let (url, script) = (format!("file://{missing}"), format!("touch {missing}"));
        let root = Arguments::command();
        for daemon in DAEMONS {
            let command = root.find_subcommand(daemon).expect("a daemon");
            for value in [missing.as_str(), url.as_str(), script.as_str()] {
                let names = command.get_arguments().filter_map(clap::Arg::get_long);
                let flags: Vec<_> = names.map(|name| (name, value)).collect();
                let found = check(daemon, &flags);
                assert!(!format!("{found:?}").contains("os error"), "{found:?}");
            }
        }
        let found = check("agent", &[("docker_config", url.as_str()), ("master", url.as_str())]);
        assert!(found.is_empty(), "{found:?}");
        assert!(!directory.path().join("missing").exists());
    }
}
