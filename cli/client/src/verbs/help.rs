//! The top-level help, which groups the commands by task.

use std::fmt::Write;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

pub const HELP_WIDTH: usize = 100;
pub const EXAMPLES: &str = "\
Examples:
  sudo mesolith init                                # create a cluster
  mesolith compose up -d                            # deploy ./compose.yaml
  mesolith service run web -n 3 -- COMMAND          # keep three instances running
  mesolith job run a --schedule @daily -- COMMAND   # run a command every day
  mesolith top web --since 12h                      # what did it use?
  mesolith help service update                      # the flags of a command

Exit codes: 0 success; 1 failure, explained on stderr; 2 usage error; 3 a change was not confirmed
and may or may not have been applied. `execute` and `replay` document their own codes.";

/// Each group's commands, with summaries that fit on one line.
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "Get started",
        &[
            ("init", "Create a cluster on this host"),
            ("compose", "Run the application of a Compose file"),
            ("join", "Add this host to a cluster"),
            ("login", "Connect to a cluster from another computer"),
            ("local", "Try a temporary cluster"),
        ],
    ),
    (
        "Run applications",
        &[
            ("service", "Run, update and inspect long-running services"),
            ("job", "Run batch and scheduled jobs"),
            ("secret", "Store passwords and keys for services and jobs"),
            ("image", "Push images without a registry"),
            ("ingress", "Serve host names over HTTPS"),
            ("port-forward", "Reach a service on a local port"),
            ("webhook", "Be notified of outages and failures"),
        ],
    ),
    (
        "Diagnose",
        &[
            ("status", "Summarize the cluster's health"),
            ("ps", "List what runs"),
            ("conditions", "List the current problems"),
            ("operation", "List, follow and cancel releases, drains and backups"),
            ("top", "Show CPU, memory, disk and request errors, now or earlier"),
            ("logs", "Read and search the output of a service or job"),
            ("why", "Explain recent incidents"),
            ("task", "Inspect, enter or kill one task"),
            ("queue", "Show what waits for resources"),
            ("events", "Print or follow the cluster's events"),
            ("replay", "Inspect and verify the journal"),
        ],
    ),
    (
        "Manage access",
        &[
            ("namespace", "Give a team its members and quota"),
            ("admin", "Manage the administrators"),
            ("token", "Create and revoke tokens"),
            ("sso", "Set up single sign-on"),
            ("context", "Switch between clusters"),
            ("whoami", "Show your principal and memberships"),
            ("logout", "End a login"),
        ],
    ),
    (
        "Operate the cluster",
        &[
            ("node", "Add, upgrade, drain and remove hosts"),
            ("leave", "Remove this host from its cluster"),
            ("network", "Configure and diagnose the cluster network"),
            ("backup", "Back up and restore the cluster and its volumes"),
            ("log-shipping", "Send logs to your own store"),
            ("preemption", "Let important work evict other tasks"),
            ("maintenance", "Schedule the downtime of hosts"),
            ("quorum", "Inspect and change the set of masters"),
        ],
    ),
    (
        "Mesos frameworks and daemons",
        &[
            ("migrate", "Take over an Apache Mesos cluster"),
            ("master", "Run a master"),
            ("agent", "Run an agent, or inspect and drain agents"),
            ("framework", "Admit, list, diagnose and tear down frameworks"),
            ("execute", "Run one task as a framework"),
            ("role", "Set quotas and weights"),
            ("reserve", "Reserve an agent's resources for a role"),
            ("unreserve", "Release a reservation"),
            ("reservations", "List the reservations"),
            ("volume", "Manage the persistent volumes of frameworks"),
        ],
    ),
    (
        "Other",
        &[
            ("completions", "Print a completion script for a shell"),
            ("man", "Write the manual pages"),
            ("version", "Print the version"),
        ],
    ),
];

const COMMON_FLAGS: &str =
    "--context NAME or --master HOST:PORT selects the cluster, and --json prints a report as JSON.";

/// The commands that do what other tools call by another name.
const SYNONYMS: [(&str, &str); 2] = [("stop", "service scale"), ("start", "service scale")];

/// Makes the error for an unknown command suggest the commands of that name elsewhere, instead of similarly spelled ones.
pub fn suggest(root: &Command, mut error: clap::Error) -> clap::Error {
    let unknown = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let Some(name) = unknown.filter(|_| error.kind() == ErrorKind::InvalidSubcommand) else {
        return error;
    };
    let parents = root.get_subcommands().filter(|own| own.find_subcommand(&name).is_some());
    let mut found: Vec<String> = parents.map(|own| format!("{} {name}", own.get_name())).collect();
    let synonyms = SYNONYMS.iter().filter(|(word, _)| *word == name);
    found.extend(synonyms.map(|(_, command)| (*command).to_owned()));
    if !found.is_empty() {
        let commands = found.iter().map(|command| format!("mesolith {command}")).collect();
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
    }
    error
}

/// Replaces clap's flat list of commands.
pub fn grouped(root: Command) -> Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, commands) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for (name, summary) in commands.iter().filter(|it| root.find_subcommand(it.0).is_some()) {
            let _ = writeln!(text, "  {literal}{name:14}{literal:#}{summary}");
        }
    }
    let _ =
        write!(text, "\n{header}Options:{header:#}\n{{options}}\n\n{COMMON_FLAGS}{{after-help}}");
    root.help_template(text)
}
