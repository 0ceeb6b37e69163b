//! Tests of the command line.

use std::path::PathBuf;

use clap_complete::Shell;
use cli_client::standalone;
use cli_client::verbs::{PlatformVerb, completions};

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
        let moved = common::move_behind_command(&Arguments::command(), words(line));
        assert_eq!(moved, words(expected));
    }
}

#[test]
fn daemons_accept_mesos_flag_syntax() {
    let arguments = parse("mesolith --logging-level info agent --work_dir=/a_b --master m:5050");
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
    check("mesolith agent --work_dir d --master m:1 --log_dir /l", Some("/l/mesolith-agent.log"));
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
    let Verb::Platform(execute @ PlatformVerb::Execute(..)) =
        arguments.expect("a valid command line").verb
    else {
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
    assert!(
        matches!(parsed.verb, Verb::Platform(PlatformVerb::Job(_)))
            && parsed.global.logging_level.is_some()
    );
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

#[test]
fn only_visible_flags_are_completed() {
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let mut script = Vec::new();
        let mut command = completions::visible(&Arguments::command());
        clap_complete::generate(shell, &mut command, "mesolith", &mut script);
        let script = String::from_utf8(script).expect("text");
        assert!(!script.contains("parent-pid"), "{shell}");
        for flag in ["work-dir", "logging-level", "transfer", "version"] {
            assert!(script.contains(flag), "{shell} lacks {flag}");
        }
    }
}

#[test]
fn the_client_only_binary_has_each_command_or_explains_its_absence() {
    fn compare(whole: &Command, client: &Command, path: &[&str]) {
        for command in whole.get_subcommands() {
            let path = [path, &[command.get_name()]].concat();
            let words: Vec<_> = path.iter().map(OsString::from).collect();
            let counterpart = client.find_subcommand(command.get_name());
            assert_eq!(
                standalone::absent_command(&words).is_some(),
                counterpart.is_none(),
                "{path:?}"
            );
            if let Some(counterpart) = counterpart {
                compare(command, counterpart, &path);
            }
        }
    }
    standalone::command().debug_assert();
    compare(&Arguments::command(), &standalone::command(), &["mesolith"]);
}
