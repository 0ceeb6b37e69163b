//! Command-line parsing and dispatch to the subcommands.

mod agent;
mod agent_change;
mod agent_drain_report;
mod agent_held;
mod agent_list;
mod agent_load_images;
mod agent_show;
mod agent_stop_containers;
mod backups;
mod completions;
mod compose;
mod connection;
mod definitions;
mod details;
mod event_filters;
mod events;
mod execute;
mod framework_explain;
mod framework_grant;
mod framework_list;
mod framework_teardown;
mod help;
mod holdings;
mod image;
mod ingress;
mod init;
mod job;
mod join;
mod key_file;
mod leave;
mod local;
mod logs;
mod maintenance;
mod man;
mod master;
mod migrate;
mod namespace;
mod network;
mod node;
mod node_add;
mod node_upgrade;
mod outcome;
mod people;
mod preemption;
mod ps;
mod queue;
mod quorum;
mod reference;
mod replay;
mod reserve;
mod role;
mod secret;
mod service;
mod status;
mod task_attach;
mod task_console;
mod task_exec;
mod task_find;
mod task_kill;
mod task_list;
mod task_log;
mod task_row;
mod task_show;
mod task_slot;
mod task_updates;
mod top;
mod volume;
mod volume_list;
mod webhook;
mod why;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use self::connection::{Listing, Masters, block_on, resolve_agents};
use crate::flags::{self, Report, StartupFlags};
use crate::logging::LoggingLevel;
use crate::say;

const HELP_WIDTH: usize = 100;
const EXAMPLES: &str = "\
Examples:
  sudo mesolith init                                # create a cluster
  mesolith compose up -d                            # deploy ./compose.yaml
  mesolith service run web -n 3 -- COMMAND          # keep three instances running
  mesolith job run a --schedule @daily -- COMMAND   # run a command every day
  mesolith top web --since 12h                      # what did it use?
  mesolith help service update                      # the flags of a command

Exit codes: 0 success; 1 failure, explained on stderr; 2 usage error; 3 a change was not confirmed
and may or may not have been applied. `execute` and `replay` document their own codes.";

/// A cluster manager compatible with Apache Mesos that records every decision in a replicated
/// journal
#[derive(Debug, Parser)]
#[command(name = "mesolith", version, after_help = EXAMPLES, max_term_width = HELP_WIDTH)]
pub(crate) struct Arguments {
    #[command(flatten)]
    global: Global,

    #[command(subcommand)]
    pub(crate) verb: Verb,

    #[arg(skip)]
    pub(crate) report: Report,
}

#[derive(Debug, Args)]
#[group(skip)]
struct Global {
    /// Log level: trace, debug, info, warning or error [default: info for daemons, otherwise
    /// warning]
    #[arg(long, global = true, env = "MESOLITH_LOGGING_LEVEL", value_name = "LEVEL")]
    logging_level: Option<LoggingLevel>,
}

// The part of `Verb` that scripts run once for each submission.
#[derive(Debug, Subcommand)]
enum Submission {
    Job(job::Job),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Local(local::Local),
    Init(init::Init),
    Join(join::Join),
    Leave(leave::Leave),
    Node(node::Node),
    Status(status::Status),
    #[command(flatten)]
    People(people::People),
    Execute(Box<execute::Execute>),
    Compose(Box<compose::Compose>),
    Service(service::Service),
    Job(job::Job),
    PortForward(service::PortForward),
    Network(network::Network),
    Secret(secret::Secret),
    Image(image::Image),
    Ingress(ingress::Ingress),
    Ps(ps::Ps),
    Top(top::Top),
    Queue(queue::Queue),
    Preemption(preemption::Preemption),
    Logs(logs::Logs),
    LogShipping(logs::LogShipping),
    Webhook(webhook::Webhook),
    Namespace(namespace::Namespace),
    Admin(namespace::Admin),
    /// List, inspect and kill tasks, read their logs and run commands in their containers
    #[command(subcommand)]
    Task(Task),
    Master(Box<master::Master>),
    Agent(Box<agent::Agent>),
    /// Admit, list, diagnose and tear down frameworks
    #[command(subcommand)]
    Framework(Framework),
    #[command(visible_aliases = ["quota", "weight"])]
    Role(role::Role),
    Reserve(reserve::Reserve),
    Unreserve(reserve::Unreserve),
    Reservations(reserve::Reservations),
    Volume(volume::Volume),
    Maintenance(maintenance::Maintenance),
    Quorum(quorum::Quorum),
    Backup(quorum::Backup),
    Why(why::Why),
    Events(events::Events),
    Replay(replay::Replay),
    Migrate(migrate::Migrate),
    Completions(completions::Completions),
    Man(man::Man),
    /// Print the version
    Version,
    /// Print the reference of all commands and flags as Markdown
    #[command(hide = true)]
    Reference,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    #[command(visible_alias = "ls")]
    List(task_list::TaskList),
    #[command(alias = "inspect")]
    Show(task_show::TaskShow),
    Kill(task_kill::TaskKill),
    #[command(visible_alias = "logs")]
    Log(task_log::TaskLog),
    Exec(task_exec::TaskExec),
    Attach(task_attach::TaskAttach),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Framework {
    #[command(visible_alias = "ls")]
    List(framework_list::FrameworkList),
    Explain(framework_explain::FrameworkExplain),
    Teardown(framework_teardown::FrameworkTeardown),
    #[command(flatten)]
    Grant(framework_grant::Verb),
}

impl Arguments {
    /// Returns the startup flags, if the command is a daemon.
    pub(crate) fn startup(&self) -> Option<&StartupFlags> {
        match &self.verb {
            Verb::Master(master) => Some(&master.startup),
            Verb::Agent(agent) if agent.is_daemon() => Some(&agent.startup),
            _ => None,
        }
    }

    /// Checks the files that a daemon's flags name, and the rules that span several flags.
    fn problems(&self) -> Vec<anyhow::Error> {
        match &self.verb {
            Verb::Master(master) => master.problems(),
            Verb::Agent(agent) => agent.problems(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn logging_level(&self) -> LoggingLevel {
        self.global.logging_level.unwrap_or(match &self.verb {
            Verb::Master(_) => LoggingLevel::INFO,
            Verb::Agent(agent) if agent.is_daemon() => LoggingLevel::INFO,
            _ => LoggingLevel::WARNING,
        })
    }

    /// Returns the daemon's log file, if it has one.
    pub(crate) fn log_file(&self) -> Option<PathBuf> {
        match &self.verb {
            Verb::Master(master) => master.log_file(),
            Verb::Agent(agent) if agent.is_daemon() => agent.log_file(),
            _ => None,
        }
    }
}

/// Defines the commands that a command line can select. Defining all of them is a third of a submission's CPU time.
fn command_for(words: &[OsString]) -> Command {
    if words.get(1).is_some_and(|it| it == "job") {
        let root = Command::new("mesolith").max_term_width(HELP_WIDTH);
        return Submission::augment_subcommands(Global::augment_args(root));
    }
    help::grouped(flags::accept_booleans(Arguments::command()))
}

/// Parses the command line and, for a daemon, the rest of its configuration.
pub(crate) fn parse(words: Vec<OsString>) -> Result<Arguments, clap::Error> {
    let command = command_for(&words);
    let words = flags::common::move_behind_command(&command, words);
    let context = flags::common::context(&words);
    let words = replay::supply_dir(words, &command, || Some(connection::default_master(context)));
    let (mut command, words, mut report) = flags::resolve(command, words, &flags::variables());
    let parsed = command.try_get_matches_from_mut(words).and_then(|mut matches| {
        Arguments::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
    });
    let has_invalid_flags = !report.problems.is_empty();
    report.problems.extend(parsed.iter().flat_map(Arguments::problems).map(|it| say::chain(&it)));
    if has_invalid_flags {
        return Err(clap::Error::raw(ErrorKind::ValueValidation, report.message()));
    }
    let parsed = parsed?;
    if let Verb::Agent(agent) = &parsed.verb {
        report.notices.extend(agent.notices());
    }
    Ok(Arguments { report, ..parsed })
}

impl Verb {
    /// Runs the command. The caller prints any error.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Local(verb) => verb.run(),
            Self::Init(verb) => verb.run(),
            Self::Join(verb) => verb.run(),
            Self::Leave(verb) => verb.run(),
            Self::Node(verb) => verb.run(),
            Self::Status(verb) => verb.run(),
            Self::People(verb) => verb.run(),
            Self::Execute(verb) => verb.run(),
            Self::Compose(verb) => verb.run(),
            Self::Service(verb) => verb.run(),
            Self::Job(verb) => verb.run(),
            Self::PortForward(verb) => verb.run(),
            Self::Network(verb) => verb.run(),
            Self::Secret(verb) => verb.run(),
            Self::Image(verb) => verb.run(),
            Self::Ps(verb) => verb.run(),
            Self::Top(verb) => verb.run(),
            Self::Queue(verb) => verb.run(),
            Self::Preemption(verb) => verb.run(),
            Self::Logs(verb) => verb.run(),
            Self::LogShipping(verb) => verb.run(),
            Self::Webhook(verb) => verb.run(),
            Self::Ingress(verb) => verb.run(),
            Self::Namespace(verb) => verb.run(),
            Self::Admin(verb) => verb.run(),
            Self::Task(Task::List(verb)) => verb.run(),
            Self::Task(Task::Show(verb)) => verb.run(),
            Self::Task(Task::Kill(verb)) => verb.run(),
            Self::Task(Task::Log(verb)) => verb.run(),
            Self::Task(Task::Exec(verb)) => verb.run(),
            Self::Task(Task::Attach(verb)) => verb.run(),
            Self::Master(verb) => verb.run(),
            Self::Agent(verb) => verb.run(),
            Self::Framework(Framework::Grant(verb)) => verb.run(),
            Self::Framework(Framework::List(verb)) => verb.run(),
            Self::Framework(Framework::Explain(verb)) => verb.run(),
            Self::Framework(Framework::Teardown(verb)) => verb.run(),
            Self::Role(verb) => verb.run(),
            Self::Reserve(verb) => verb.run(),
            Self::Unreserve(verb) => verb.run(),
            Self::Reservations(verb) => verb.run(),
            Self::Volume(verb) => verb.run(),
            Self::Maintenance(verb) => verb.run(),
            Self::Quorum(verb) => verb.run(),
            Self::Backup(verb) => verb.run(),
            Self::Why(verb) => verb.run(),
            Self::Events(verb) => verb.run(),
            Self::Replay(verb) => Ok(verb.run()),
            Self::Completions(verb) => verb.run(),
            Self::Man(verb) => verb.run(),
            Self::Migrate(verb) => verb.run(),
            Self::Version => {
                write!(io::stdout(), "{}", Arguments::command().render_version())?;
                Ok(ExitCode::SUCCESS)
            }
            Self::Reference => reference::run(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        super::parse(line.split(' ').map(OsString::from).collect())
    }

    #[test]
    fn clap_definitions_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn help_lists_every_command_once_and_starts_with_init_and_compose() {
        let help = parse("mesolith --help").expect_err("help").to_string();
        let entries = help.lines().filter_map(|it| it.strip_prefix("  ")?.split(' ').next());
        let entries: Vec<_> = entries.collect();
        assert_eq!(entries[..2], ["init", "compose"]);
        for command in Arguments::command().get_subcommands().filter(|it| !it.is_hide_set()) {
            let name = command.get_name();
            assert_eq!(entries.iter().filter(|it| **it == name).count(), 1, "{name} in help.rs");
        }
    }

    #[test]
    fn common_flags_may_precede_the_command() {
        for (line, expected) in [
            (
                "m --context job --json compose -p ps ps web",
                "m compose -p ps ps --context job --json web",
            ),
            ("m --master=a:1 agent --json list", "m agent list --master=a:1 --json"),
            ("m --context a task exec t jq --json", "m task exec --context a t jq --json"),
            ("m agent --master a:1 --work_dir d", "m agent --master a:1 --work_dir d"),
            ("m --context", "m --context"),
        ] {
            let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
            let moved = flags::common::move_behind_command(&Arguments::command(), words(line));
            assert_eq!(moved, words(expected));
        }
    }

    #[test]
    fn daemons_accept_mesos_flag_syntax() {
        let arguments =
            parse("mesolith --logging-level info agent --work_dir=/a_b --master m:5050");
        let Verb::Agent(agent) = arguments.expect("a valid command line").verb else {
            panic!("not an agent")
        };
        assert!(agent.is_daemon());
    }

    #[test]
    fn log_dir_selects_the_log_file() {
        let check = |line: &str, expected: Option<&str>| {
            let arguments = parse(line).expect("a valid command line");
            assert_eq!(arguments.log_file(), expected.map(PathBuf::from), "{line}");
        };
        check("mesolith master --work-dir d --log_dir=/l", Some("/l/mesolith-master.log"));
        check(
            "mesolith agent --work_dir d --master m:1 --log_dir /l",
            Some("/l/mesolith-agent.log"),
        );
        check("mesolith agent --work_dir d --master m:1", None);
    }

    #[test]
    fn booleans_accept_mesos_syntax() {
        let check = |flags: &str, expected: Option<(bool, bool)>| {
            let arguments = parse(&format!("mesolith master --work-dir d {flags}"));
            let found = arguments.ok().map(|arguments| {
                let Verb::Master(master) = arguments.verb else { panic!("not a master") };
                master.switches()
            });
            assert_eq!(found, expected, "{flags}");
        };
        check("--ip 1.2.3.4", Some((false, true)));
        check("--join --root_submissions", Some((true, true)));
        check("--join=1 --root-submissions 0", Some((true, false)));
        check("--join=false --root-submissions=false", Some((false, false)));
        check("--no-join --no-root_submissions", Some((false, false)));
        check("--no-ip", None);
        check("--join=maybe", None);
        check("--root-submissions=2", None);
    }

    #[test]
    fn values_may_be_in_files() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(&file, "rack:r1\n").expect("written");
        let path = file.path().display();
        let check = |flags: &str, expected: Result<&str, &str>| {
            let found = parse(&format!("mesolith agent --work_dir d --master m:1 {flags}"));
            match (found, expected) {
                (Ok(found), Ok(part)) => assert!(format!("{found:?}").contains(part), "{found:?}"),
                (Err(found), Err(part)) => assert!(found.to_string().contains(part), "{found}"),
                (found, _) => panic!("{flags}: {found:?}"),
            }
        };
        check(&format!("--attributes=file://{path}"), Ok(r#"attributes: "rack:r1""#));
        check(&format!("--attributes file://{path}"), Ok(r#"attributes: "rack:r1""#));
        check("--executor_secret_key=file:///key", Ok(r#"jwt_secret_key: Some("/key")"#));
        check("--resources=file:///no/such", Err("cannot read /no/such for --resources"));
        check("--authenticate_http_executors=false", Ok("authenticate_http_executors: false"));
    }

    #[test]
    fn commands_keep_their_underscores() {
        let arguments = parse("mesolith execute agent --work_dir");
        let Verb::Execute(execute) = arguments.expect("a valid command line").verb else {
            panic!("not execute")
        };
        assert!(format!("{execute:?}").contains("--work_dir"));
    }

    #[test]
    fn only_the_agent_daemon_requires_its_flags() {
        assert!(parse("mesolith agent").is_err());
        assert!(parse("mesolith agent --work-dir /a").is_err());
        let listing = parse("mesolith agent list --master a:1,b:2");
        let Verb::Agent(agent) = listing.expect("a valid command line").verb else {
            panic!("not an agent")
        };
        assert!(!agent.is_daemon());
    }

    #[test]
    fn operator_commands_parse() {
        for line in [
            "mesolith quota set eng --limit cpus:4",
            "mesolith weight set eng --weight 2",
            "mesolith role list --json",
            "mesolith reserve S0 cpus:1;mem:64 --role eng --label a=b --wait",
            "mesolith unreserve S0 cpus:1 --role eng --wait=30secs --json",
            "mesolith reservations S0 --json",
            "mesolith volume create S0 v --role eng --size 64 --path data --shared",
            "mesolith volume shrink S0 v --by 8 --json",
            "mesolith agent drain S0 --cancel",
            "mesolith agent held --json",
            "mesolith agent give-up S0 S1",
            "mesolith agent give-up --all --json",
            "mesolith events --from 3 --follow --event TaskUpdated,AgentGone --json",
            "mesolith events --task t --framework F --agent S0 --role eng --offer O1 --principal p",
            "mesolith replay log DIR --from 2026-11-20T14:02:03Z --to now --last 3 --csv",
            "mesolith framework teardown F --json",
            "mesolith task log -f t --framework F",
            "mesolith task exec -it t /bin/sh -l",
            "mesolith task exec -i -u nobody -e A=b t cat --master x",
            "mesolith task attach t --no-stdin",
            "mesolith maintenance show",
            "mesolith task logs t",
            "mesolith task ls --wide",
            "mesolith framework ls",
            "mesolith agent ls",
            "mesolith role ls",
            "mesolith volume ls",
            "mesolith version",
            "mesolith events -f",
            "mesolith replay log",
            "mesolith service inspect web",
            "mesolith service run web --mem 1G --volume data=2GiB -- true",
            "mesolith job run a --mem 1.5g --disk 512 -- true",
            "mesolith compose up --wait-timeout 5m",
            "mesolith compose stop -t 30",
        ] {
            parse(line).expect(line);
        }
        for line in [
            "mesolith reserve S0 cpus:1",
            "mesolith task exec t",
            "mesolith reserve S0 cpus --role eng",
            "mesolith volume create S0 v --role eng --size 0",
            "mesolith agent drain S0 --cancel --mark-gone",
            "mesolith agent give-up",
            "mesolith agent give-up S0 --all",
            "mesolith events --from soon",
            "mesolith events --event TaskLost",
            "mesolith events --cause Launch",
        ] {
            parse(line).expect_err(line);
        }
    }

    #[test]
    fn job_commands_are_the_same_without_the_other_definitions() {
        for rest in ["--help", "run --help", "start", "unknown"] {
            let output = |line: String| parse(&line).expect_err(rest).to_string();
            let with_all = output(format!("mesolith --logging-level=info job {rest}"));
            assert_eq!(output(format!("mesolith job {rest}")), with_all);
        }
        let parsed = parse("mesolith job list --logging-level trace").expect("valid");
        assert!(matches!(parsed.verb, Verb::Job(_)) && parsed.global.logging_level.is_some());
    }

    #[test]
    fn a_quorum_needs_a_way_to_find_its_members() {
        let problems = |flags: &str| {
            let line = format!("mesolith master --work-dir d --ip 127.0.0.1 {flags}");
            parse(&line).expect(flags).report.problems.concat()
        };
        assert_eq!(problems("--zk zk://a:1/mesos --quorum 2"), "");
        assert_eq!(problems("--quorum 1"), "");
        assert_eq!(problems("--quorum 2"), "--quorum=2 requires --zk, or 3 addresses in --masters");
    }

    #[test]
    fn invalid_master_addresses_are_rejected() {
        assert!(parse("mesolith task list --master zk://a:1,b:1/mesos").is_ok());
        assert!(parse("mesolith task list --master zk://a:1").is_err());
        assert!(parse("mesolith task list --master a:x").is_err());
    }
}
