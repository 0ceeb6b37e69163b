//! Runs one check attempt: a command, an HTTP request or a TCP connection.

use std::time::{Duration, Instant};

use agent_model::check::{Check, CheckResult, LONGEST};
use agent_model::environment;
use agent_model::error_text::error_chain;
use agent_shim::exec_in_container::{HookSettings, Request};
use protocol::v1::CommandInfo;
use task_checks::{Hook, Probe};
use task_preparation::observation::Observation;
use tokio::time::timeout;

use super::connect::Target;
use super::masking::{mask_response, secrets_in};
use super::pauses::is_excused;
use super::runner::Runner;
use super::{Attempt, INTERVAL_MIN, described, http, timed_out};
use crate::container::base_spec::command_line;
use crate::container::{CheckContext, secrets};

/// Builds the request for a command that runs with the task's settings.
async fn build_request(
    mut info: CommandInfo,
    hook: Option<&Hook>,
    context: &CheckContext,
) -> Result<Request, String> {
    let resolved = secrets::resolve_variables(&mut info, context.secrets.as_ref()).await;
    resolved.map_err(|error| error_chain(&error))?;
    let (program, arguments) = command_line(&info, None).map_err(|error| error_chain(&error))?;
    let environment = environment::merge(context.environment.clone(), &info);
    let environment = environment.map_err(|error| error_chain(&error))?;
    let of_hook = hook.map_or_default(|it| it.environment.clone());
    Ok(Request {
        directory: context.directory.clone().into(),
        words: std::iter::once(program).chain(arguments).collect(),
        environment: environment.into_iter().chain(of_hook).collect(),
        hook: hook.map(|it| HookSettings {
            user: it.user.clone(),
            working_directory: it.working_directory.clone(),
        }),
    })
}

async fn run_command(
    info: &CommandInfo,
    hook: Option<&Hook>,
    context: &CheckContext,
    limit: Duration,
    runner: &mut Runner,
) -> Attempt {
    let run = async {
        let request = build_request(info.clone(), hook, context).await?;
        runner.run(request, &context.fork_server).await.map_err(|error| error.to_string())
    };
    let (result, description) = match timeout(limit, run).await {
        Ok(Ok(Some(code))) => {
            (CheckResult::Exit(code.into()), format!("command exited with status {code}"))
        }
        Ok(Ok(None)) => (CheckResult::Nothing, "command was killed".to_owned()),
        Ok(Err(error)) => {
            tracing::warn!(error, "cannot run check command");
            *runner = Runner::default();
            (CheckResult::Nothing, format!("cannot run the command: {error}"))
        }
        Err(_) => (CheckResult::Nothing, timed_out("command", limit)),
    };
    if result.is_healthy() {
        return described(result, description);
    }
    let output = runner.finish(&secrets_in(&context.directory));
    described(
        result,
        if output.is_empty() { description } else { format!("{description}: {output}") },
    )
}

/// Runs a hook until it exits. Dropping the future kills it.
pub(crate) async fn run_hook(hook: &Hook, context: &CheckContext) -> Result<(), String> {
    let (value, arguments) = (hook.command.first().cloned(), hook.command.clone());
    let info = CommandInfo { shell: Some(false), value, arguments, ..CommandInfo::default() };
    let (result, details) =
        run_command(&info, Some(hook), context, LONGEST, &mut Runner::default()).await;
    if result.is_healthy() { Ok(()) } else { Err(details.description) }
}

/// Runs the command with which a member of a set allows its stop.
pub async fn check_stop(
    context: CheckContext,
    command: Vec<String>,
    limit: Duration,
) -> Observation {
    let (value, arguments) = (command.first().cloned(), command);
    let info = CommandInfo { shell: Some(false), value, arguments, ..CommandInfo::default() };
    let (result, details) = run_command(&info, None, &context, limit, &mut Runner::default()).await;
    let status = if let CheckResult::Exit(code) = result { code.try_into().ok() } else { None };
    Observation::StopChecked { status, description: details.description }
}

async fn run_connect(target: Target, limit: Duration) -> Attempt {
    let subject = format!("connection to port {}", target.socket.port());
    let (result, description) = match timeout(limit, target.connect()).await {
        Ok(Ok(_)) => (CheckResult::Connected(true), format!("{subject} succeeded")),
        Ok(Err(error)) => (CheckResult::Connected(false), format!("{subject} failed: {error}")),
        Err(_) => (CheckResult::Nothing, timed_out(&subject, limit)),
    };
    described(result, description)
}

/// Runs one attempt, and repeats it if it fails while the container is paused.
pub(super) async fn attempt(check: &Check, context: &CheckContext, runner: &mut Runner) -> Attempt {
    loop {
        let (began, attempt) = (Instant::now(), attempt_once(check, context, runner).await);
        if attempt.0.is_healthy() || !is_excused(&context.directory, began) {
            return attempt;
        }
        tokio::time::sleep(INTERVAL_MIN).await;
    }
}

async fn attempt_once(check: &Check, context: &CheckContext, runner: &mut Runner) -> Attempt {
    // As in Mesos, a zero timeout is unlimited.
    let limit = if check.timeout.is_zero() { LONGEST } else { check.timeout };
    let target = |address, port| Target::new(context.network.clone(), check.ip, address, port);
    let command = |shell, value: Option<&String>, arguments: &[String]| {
        let (value, arguments) = (value.cloned(), arguments.to_vec());
        CommandInfo { shell: Some(shell), value, arguments, ..CommandInfo::default() }
    };
    match &check.probe {
        Probe::Command(command) => run_command(command, None, context, limit, runner).await,
        Probe::Shell(line) => {
            run_command(&command(true, Some(line), &[]), None, context, limit, runner).await
        }
        Probe::Exec(argv) => {
            run_command(&command(false, argv.first(), argv), None, context, limit, runner).await
        }
        Probe::Image { .. } => {
            described(CheckResult::Nothing, "the image's check is unresolved".into())
        }
        Probe::Http(request) => {
            let target = target(&request.address, request.port);
            let (result, mut details) =
                http::attempt(request, target, check.reads_body, limit).await;
            if let Some(response) = &mut details.response {
                mask_response(response, &context.directory);
            }
            (result, details)
        }
        Probe::Tcp { address, port } => run_connect(target(address, *port), limit).await,
    }
}

#[cfg(test)]
mod tests {
    use agent_model::check::{CheckKind, TaskIp};
    use agent_shim::executable::Executable;
    use agent_shim::fork_server::ForkServer;
    use protocol::tls::{Tls, TlsFlags};
    use task_checks::{Address, Http};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn check(probe: Probe) -> Check {
        Check {
            kind: CheckKind::General,
            probe,
            ip: TaskIp::Container([127, 0, 0, 1].into()),
            reads_body: true,
            delay: Duration::ZERO,
            interval: Duration::ZERO,
            timeout: Duration::from_secs(600),
            start_interval: None,
            retries: None,
            start_period: None,
        }
    }

    async fn run(probe: &Probe, context: &CheckContext) -> CheckResult {
        attempt(&check(probe.clone()), context, &mut Runner::default()).await.0
    }

    fn get(port: u16, path: &str) -> Http {
        Http {
            address: Address::Loopback,
            port,
            uses_tls: false,
            path: path.to_owned(),
            host: None,
        }
    }

    fn context() -> CheckContext {
        let fork_server = ForkServer::start(Executable::new("/bin/true".into())).expect("started");
        let secrets = crate::storage::secret_resolver::resolver(None).expect("none").into();
        CheckContext {
            directory: "/".into(),
            environment: Vec::new(),
            fork_server: fork_server.into(),
            network: None,
            secrets,
            image_check: None,
        }
    }

    #[tokio::test]
    async fn tcp_checks_report_whether_the_port_accepts() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let tcp = Probe::Tcp { address: Address::Loopback, port: address.port() };
        assert_eq!(run(&tcp, &context()).await, CheckResult::Connected(true));
        // A closed listener lives on in any process that another test has just forked, and its port may be taken again.
        let refusing = tokio::net::TcpSocket::new_v4().expect("a socket");
        refusing.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let port = refusing.local_addr().expect("an address").port();
        let tcp = Probe::Tcp { address: Address::Loopback, port };
        assert_eq!(run(&tcp, &context()).await, CheckResult::Connected(false));
        let http = Probe::Http(get(port, "/"));
        assert_eq!(run(&http, &context()).await, CheckResult::Nothing);
    }

    /// The query of each request is the redirect target.
    #[tokio::test]
    async fn redirects_are_followed_within_the_container() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let _ = stream.read(&mut request).await;
                let request = String::from_utf8_lossy(&request);
                let status = match request.split(' ').nth(1).and_then(|path| path.split_once('?')) {
                    Some((_, "circle")) => "302 Found\r\nLocation: /?circle".to_owned(),
                    Some((_, next)) => format!("302 Found\r\nLocation: {next}"),
                    None if !request.contains("user-agent: ") => "403 Forbidden".to_owned(),
                    None => "503 Unavailable".to_owned(),
                };
                let response = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        for (next, expected) in [
            ("/?/\"very\" ill", CheckResult::Status(503)),
            (&format!("http://localhost:{}/", address.port()), CheckResult::Status(503)),
            ("https://login.example/", CheckResult::Status(302)),
            ("http://localhost:1/", CheckResult::Status(302)),
            ("circle", CheckResult::Nothing),
        ] {
            let probe = Probe::Http(get(address.port(), &format!("/?{next}")));
            assert_eq!(run(&probe, &context()).await, expected, "{next}");
        }
    }

    #[tokio::test]
    async fn http_checks_use_the_configured_scheme() {
        let files = tempfile::tempdir().expect("a temporary directory");
        let (certificate, key) = (files.path().join("certificate"), files.path().join("key"));
        let generated = rcgen::generate_simple_self_signed(vec!["elsewhere.example".to_owned()]);
        let generated = generated.expect("a certificate");
        std::fs::write(&certificate, generated.cert.pem()).expect("written");
        std::fs::write(&key, generated.signing_key.serialize_pem()).expect("written");
        let flags = TlsFlags {
            ssl_cert_file: Some(certificate),
            ssl_key_file: Some(key),
            ssl_support_downgrade: true,
            ..TlsFlags::default()
        };
        let tls = Tls::load(&flags).expect("TLS");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream =
                    protocol::tls::accept(tls.as_ref(), stream).await.expect("a handshake");
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
            }
        });
        for uses_tls in [false, true] {
            let of_task =
                Address::Task { hostname: "agent_1.example".to_owned(), host_port: Some(31_000) };
            for address in [Address::Loopback, of_task] {
                let probe = Probe::Http(Http { address, uses_tls, ..get(port, "") });
                assert_eq!(run(&probe, &context()).await, CheckResult::Status(204), "{probe:?}");
            }
        }
    }
}
