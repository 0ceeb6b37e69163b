use std::fs;

use clap::CommandFactory;

use super::*;
use crate::verbs::Arguments;

fn run(line: &str, variables: &str) -> (String, Report) {
    let words = ["mesolith"].into_iter().chain(line.split_whitespace()).map(OsString::from);
    let pairs = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
    let variables = pairs.map(|(name, value)| (name.to_owned(), value.into())).collect();
    let (_, words, report) =
        resolve(accept_booleans(Arguments::command()), words.collect(), &variables);
    let words: Vec<_> = words[2..].iter().map(|word| word.to_string_lossy()).collect();
    (words.join(" "), report)
}

fn accepted(line: &str, variables: &str) -> String {
    let (words, report) = run(line, variables);
    assert!(report.problems.is_empty(), "{}", report.message());
    words
}

fn origins(messages: &[String]) -> Vec<&str> {
    let mut origins: Vec<_> = messages.iter().filter_map(|it| it.split(':').next()).collect();
    origins.sort_unstable();
    origins
}

#[test]
fn the_table_lists_only_flags_that_are_not_implemented() {
    let root = Arguments::command();
    for daemon in DAEMONS {
        let settings = Settings::new(&root, root.find_subcommand(daemon).expect("a daemon"));
        for name in mesos_only::names(settings.is_master()) {
            assert!(settings.flag(name).is_none(), "{daemon} --{name}");
        }
    }
}

#[test]
fn sources_have_a_precedence() {
    let variables = "MESOS_PORT=x MESOLITH_PORT=2 MESOS_CLUSTER=a MESOLITH_CLUSTER=b \
                     MESOS_work_dir=d MESOS_SLAVE_PING_TIMEOUT=1m MESOS_HOSTNAME= MESOS_WEIGHTS=";
    let expected = "--agent-ping-timeout=1m --cluster=b --port=3 --work-dir=d";
    assert_eq!(accepted("master --port 3", variables), expected);
}

#[test]
fn either_flag_turns_framework_authentication_on() {
    for flags in [
        "--authenticate --no-authenticate_http_frameworks",
        "--authenticate_frameworks=0 --authenticate_http_frameworks",
    ] {
        let words = accepted(&format!("master --work_dir=d {flags}"), "");
        assert_eq!(words, "--authenticate-http-frameworks=true --work-dir=d");
    }
}

#[test]
fn all_problems_are_reported_together_without_passwords() {
    let line =
        r#"master --prot 1 --registry_strict --rate_limits={"limits":[{"principal":"a","QPS":5}]}"#;
    let variables =
        "MESOS_ACLS= MESOS_ZK=zk://u:hunter2@h LIBPROCESS_SSL_ENABLED=1 LIBPROCESS_SSL_CIPHERS=x";
    let (_, report) = run(line, variables);
    let expected = "--prot --rate_limits --registry_strict --work-dir LIBPROCESS_SSL_CIPHERS MESOS_ACLS MESOS_ZK";
    assert_eq!(origins(&report.problems).join(" "), expected);
    let message = report.message();
    assert!(message.contains("did you mean --port?") && message.contains("'QPS'"), "{message}");
    assert!(!message.contains("hunter2"), "{message}");
}

#[test]
fn typos_and_ignored_flags_get_notices() {
    let line = "agent --master m:1 --work_dir d --no-systemd_enable_support --resources=cpu:1;memory:2;fpgas:1";
    let (_, report) = run(line, "MESOLITH_X=1 MESOS_ATRIBUTES=a:b MESOS_SANDBOX=/s MESOS_QUORUM=1");
    let expected = "--no-systemd_enable_support --resources --resources MESOLITH_X MESOS_ATRIBUTES";
    assert_eq!(origins(&report.notices).join(" "), expected);
    assert!(report.problems.is_empty(), "{}", report.message());
}

#[test]
fn a_misspelled_security_variable_is_an_error() {
    let (_, report) = run("master --work_dir d", "MESOS_AUTHENTICATE_AGENT=true");
    assert_eq!(origins(&report.problems), ["MESOS_AUTHENTICATE_AGENT"]);
}

#[test]
fn the_package_layout_is_read() {
    let etc = tempfile::tempdir().expect("a temporary directory");
    for (name, content) in [
        ("mesos/zk", "\u{feff}zk://z:1/m\r\n"),
        ("mesos-slave/work_dir", "# generated\n/w\n"),
        ("mesos-slave/work_dir.rpmnew", "/other"),
        ("mesos-slave/?no-switch_user", ""),
        ("mesos-slave/attributes/rack", "r1\r\n"),
        ("mesos-slave/attributes/zone", "z"),
    ] {
        let path = etc.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, content).expect("a file");
    }
    assert_eq!(
        accepted(&format!("agent --etc-dir {}", etc.path().display()), "LOGS=/l PORT=1"),
        "--attributes=rack:r1;zone:z --log-dir=/l --master=zk://z:1/m --switch-user=false --work-dir=/w"
    );
}

#[test]
fn client_commands_accept_mesos_syntax() {
    assert_eq!(
        accepted("execute --name a_b --ssl_ca_file=c_d ls --e_f", ""),
        "--name a_b --ssl-ca-file=c_d ls --e_f"
    );
    assert_eq!(accepted("reserve --wait 30s S0", ""), "--wait=30s S0");
    assert_eq!(accepted("reserve --wait S0", ""), "--wait S0");
}

#[test]
fn the_deprecated_ssl_prefix_enables_tls() {
    let line = "master --work_dir=d";
    assert_eq!(
        accepted(
            line,
            "SSL_ENABLED=true SSL_CERT_FILE=c SSL_KEY_FILE=old LIBPROCESS_SSL_KEY_FILE=k"
        ),
        "--ssl-cert-file=c --ssl-enabled=true --ssl-key-file=k --work-dir=d"
    );
    assert_eq!(accepted(line, "SSL_CERT_FILE=bundle"), "--work-dir=d");
    assert_eq!(
        accepted(line, "SSL_ENABLED=1 SSL_CERT_FILE=bundle"),
        "--ssl-enabled=1 --work-dir=d"
    );
}

#[test]
fn shell_syntax_in_flag_files_gets_a_notice_and_json_keeps_its_lines() {
    let etc = tempfile::tempdir().expect("a temporary directory");
    let directory = etc.path().join("mesos-slave");
    fs::create_dir(&directory).expect("a directory");
    let resources = "# cores\n[\n\n{\"name\":\"cpus\"},\n\n\noops]\n";
    for (name, content) in [
        ("hostname", "node1 # rack 4"),
        ("attributes", "\"rack:r1;zone:west\""),
        ("resources", resources),
    ] {
        fs::write(directory.join(name), content).expect("a file");
    }
    let (words, report) = run(&format!("agent --etc-dir {}", etc.path().display()), "");
    let notices = report.notices.concat();
    assert!(
        notices.contains("hostname: the text after '#'")
            && notices.contains("attributes: the quotes"),
        "{notices}"
    );
    let (_, value) = words.split_once("--resources=").expect("the flag");
    let error = protocol::resource::parse(value, "*").expect_err("invalid JSON").to_string();
    assert!(error.contains("line 7"), "{error}");
}

#[test]
fn tls_without_verification_requires_an_explicit_flag() {
    let line = "agent --master https://m --work_dir d";
    let variables =
        "LIBPROCESS_SSL_ENABLED=1 LIBPROCESS_SSL_VERIFY_CERT=0 LIBPROCESS_SSL_CIPHERS=HIGH:!aNULL";
    assert!(run(line, variables).1.message().contains("--ssl-insecure-skip-verify"));
    let (words, report) = run(&format!("{line} --ssl_insecure_skip_verify"), variables);
    assert!(report.problems.is_empty(), "{}", report.message());
    assert!(
        words.contains("--master=http://m ") && words.contains("--ssl-ciphers=HIGH:!aNULL"),
        "{words}"
    );
    assert_eq!(origins(&report.notices), ["--ssl_insecure_skip_verify"]);
    assert!(run(line, "LIBPROCESS_SSL_CIPHERS=x").1.message().contains("requires TLS"));
}

#[test]
fn flags_and_modules_of_later_mesos_versions_get_notices() {
    let modules = r#"{"libraries":[{"file":"/l.so","modules":[{"name":"org_apache_mesos_UriDiskProfileAdaptor"},
        {"name":"org_apache_mesos_FixedResourceEstimator","parameter":[]}]}]}"#;
    let line = format!(
        "agent --master m:1 --work_dir d --cleanup_log_files --http_cors_allowed_origins=* --enable_cgroupsv2 \
         --resource_estimator=org_apache_mesos_FixedResourceEstimator --modules={}",
        modules.split_whitespace().collect::<String>()
    );
    let (_, report) = run(&line, "");
    assert!(report.problems.is_empty(), "{}", report.message());
    assert_eq!(report.notices.len(), 5, "{:?}", report.notices);
    assert!(report.notices.concat().contains("unknown key 'parameter'"), "{:?}", report.notices);
}
