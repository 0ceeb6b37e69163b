//! One try of a check: a command in the sandbox, an HTTP request, or a connection.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use protocol::v1::network_info::Protocol;
use protocol::v1::{CheckInfo, CommandInfo, HealthCheck, check_info, health_check};
use tokio::process::Command;

use super::connect::connect;
use super::{Found, http};
use crate::containerizer::specify::command_line;
use crate::containerizer::{environment, in_words, secrets};
use crate::secrets::SecretResolver;
use crate::shim::beside;

/// Where a check looks.
#[derive(Debug, Clone)]
pub(crate) enum Probe {
    Command(Box<CommandInfo>),
    /// A GET.
    Http {
        /// `http` or `https`.
        scheme: &'static str,
        address: SocketAddr,
        path: String,
    },
    Tcp(SocketAddr),
}

/// The container that a check is for.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) environment: Vec<(String, String)>,
    /// What is to be said before a command so that it runs in the container.
    pub(crate) beside: Vec<OsString>,
    /// The file that stands for its network namespace; the machine's network when unset.
    pub(crate) network: Option<PathBuf>,
    pub(crate) secrets: Arc<dyn SecretResolver>,
}

type Refusal = &'static str;

const NO_TYPE: Refusal = "the check has no type, or not what its type needs";
const NO_PORT: Refusal = "the check's port is not between 1 and 65535";

impl Probe {
    /// The type may be left out where it can be told from the rest (semantics 157).
    pub(super) fn of_health_check(check: &HealthCheck) -> Result<Self, Refusal> {
        let inferred = if check.command.is_some() {
            health_check::Type::Command
        } else {
            health_check::Type::Http
        };
        let kind = if check.r#type.is_some() { check.r#type() } else { inferred };
        match (kind, &check.command, &check.http, &check.tcp) {
            (health_check::Type::Command, Some(command), ..) => {
                Ok(Self::Command(Box::new(command.clone())))
            }
            (health_check::Type::Http, _, Some(http), _) => {
                let scheme = if http.scheme() == "https" { "https" } else { "http" };
                Ok(Self::http(scheme, own_address(http.protocol(), http.port)?, http.path()))
            }
            (health_check::Type::Tcp, .., Some(tcp)) => {
                own_address(tcp.protocol(), tcp.port).map(Self::Tcp)
            }
            _ => Err(NO_TYPE),
        }
    }

    pub(super) fn of_check(check: &CheckInfo) -> Result<Self, Refusal> {
        match (check.r#type(), &check.command, &check.http, &check.tcp) {
            (check_info::Type::Command, Some(command), ..) => {
                Ok(Self::Command(Box::new(command.command.clone())))
            }
            (check_info::Type::Http, _, Some(http), _) => {
                Ok(Self::http("http", own_address(Protocol::IPv4, http.port)?, http.path()))
            }
            (check_info::Type::Tcp, .., Some(tcp)) => {
                own_address(Protocol::IPv4, tcp.port).map(Self::Tcp)
            }
            _ => Err(NO_TYPE),
        }
    }

    fn http(scheme: &'static str, address: SocketAddr, path: &str) -> Self {
        let path = if path.is_empty() { "/" } else { path };
        Self::Http { scheme, address, path: path.to_owned() }
    }

    pub(super) async fn run(&self, context: &Context) -> Found {
        match self {
            Self::Command(command) => run_command(command, context).await,
            Self::Http { scheme, address, path } => {
                http::get(scheme, context.network.clone(), *address, path).await
            }
            Self::Tcp(address) => {
                let connected = connect(context.network.clone(), *address).await;
                Found::Connected(connected.is_ok())
            }
        }
    }
}

/// Where a server listens for its own container at least.
fn own_address(protocol: Protocol, port: u32) -> Result<SocketAddr, Refusal> {
    let port = u16::try_from(port).ok().filter(|port| *port > 0).ok_or(NO_PORT)?;
    let ip: IpAddr = match protocol {
        Protocol::IPv4 => Ipv4Addr::LOCALHOST.into(),
        Protocol::IPv6 => Ipv6Addr::LOCALHOST.into(),
    };
    Ok((ip, port).into())
}

/// Runs as the task does. What this starts for it is root at first, and finds nothing that the task chooses.
async fn describe(mut info: CommandInfo, context: &Context) -> Result<Command, String> {
    let resolved = secrets::resolve_variables(&mut info, context.secrets.as_ref()).await;
    resolved.map_err(|error| in_words(&error))?;
    let (program, arguments) = command_line(&info, None).map_err(|error| in_words(&error))?;
    let own = std::iter::once(program).chain(arguments).map(OsString::from);
    let mut words = context.beside.iter().cloned().chain(own);
    let mut command = Command::new(words.next().unwrap_or_default());
    let environment = environment::merge(context.environment.clone(), &info);
    let environment = environment.map_err(|error| in_words(&error))?;
    command.args(words).env_clear().envs(environment.into_iter().map(beside::carried));
    // All that it starts ends once nobody has the other end of its input.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    command.process_group(0).current_dir("/");
    Ok(command)
}

async fn run_command(info: &CommandInfo, context: &Context) -> Found {
    let command = describe(info.clone(), context).await;
    let mut child = match command.and_then(|mut it| it.spawn().map_err(|error| error.to_string())) {
        Ok(child) => child,
        Err(error) => {
            tracing::warn!(error, "a check's command cannot be run");
            return Found::Nothing;
        }
    };
    let (input, leader) = (child.stdin.take(), child.id());
    let status = child.wait().await;
    drop(input);
    if let Some(leader) = leader {
        // What it has left in the background. None may be there, which is as well.
        let _ = killpg(Pid::from_raw(leader as i32), Signal::SIGKILL);
    }
    status.ok().and_then(|status| status.code()).map_or(Found::Nothing, Found::Exit)
}

#[cfg(test)]
mod tests {
    use protocol::tls::{Tls, TlsFlags};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn context() -> Context {
        let environment = vec![("CODE".to_owned(), "7".to_owned())];
        let beside = ["/bin/sh", "-c", r#"shift; exec "$0" "$@""#].map(OsString::from).into();
        let secrets = crate::secrets::resolver(None).expect("none").into();
        Context { environment, beside, network: None, secrets }
    }

    #[tokio::test]
    async fn variables_of_the_task_mean_nothing_outside_of_its_container() {
        let value = Some("exit $CODE$TASK_CODE".to_owned());
        let command = CommandInfo { value, ..Default::default() };
        assert_eq!(Probe::Command(Box::new(command)).run(&context()).await, Found::Exit(7));
    }

    #[tokio::test]
    async fn connections_are_tried() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        assert_eq!(Probe::Tcp(address).run(&context()).await, Found::Connected(true));
        drop(listener);
        assert_eq!(Probe::Tcp(address).run(&context()).await, Found::Connected(false));
        let http = Probe::Http { scheme: "http", address, path: "/".to_owned() };
        assert_eq!(http.run(&context()).await, Found::Nothing);
    }

    /// Each path says where it leads.
    #[tokio::test]
    async fn redirects_are_followed_within_the_container() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut asked = [0; 1024];
                let _ = stream.read(&mut asked).await;
                let asked = String::from_utf8_lossy(&asked);
                let status = match asked.split(' ').nth(1).and_then(|path| path.split_once('?')) {
                    Some((_, "circle")) => "302 Found\r\nLocation: /?circle".to_owned(),
                    Some((_, next)) => format!("302 Found\r\nLocation: {next}"),
                    None if !asked.contains("user-agent: ") => "403 Who".to_owned(),
                    None => "503 Ill".to_owned(),
                };
                let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        for (next, expected) in [
            ("/?/\"very\" ill", Found::Status(503)),
            (&format!("http://localhost:{}/", address.port()), Found::Status(503)),
            ("https://login.example/", Found::Status(302)),
            ("http://localhost:1/", Found::Status(302)),
            ("circle", Found::Nothing),
        ] {
            let probe = Probe::http("http", address, &format!("/?{next}"));
            assert_eq!(probe.run(&context()).await, expected, "{next}");
        }
    }

    /// gaps 65
    #[tokio::test]
    async fn servers_are_asked_in_their_own_language() {
        let files = tempfile::tempdir().expect("a temporary directory");
        let (certificate, key) = (files.path().join("certificate"), files.path().join("key"));
        let made = rcgen::generate_simple_self_signed(vec!["elsewhere.example".to_owned()]);
        let made = made.expect("a certificate");
        std::fs::write(&certificate, made.cert.pem()).expect("written");
        std::fs::write(&key, made.signing_key.serialize_pem()).expect("written");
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
                let mut stream = protocol::tls::accept(tls.as_ref(), stream).await.expect("agreed");
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
            }
        });
        for scheme in ["http", "https"] {
            let http = health_check::HttpCheckInfo {
                port: port.into(),
                scheme: Some(scheme.to_owned()),
                ..Default::default()
            };
            let check = HealthCheck { http: Some(http), ..Default::default() };
            let probe = Probe::of_health_check(&check).expect("a check");
            assert_eq!(probe.run(&context()).await, Found::Status(204), "{scheme}");
        }
    }

    #[test]
    fn checks_without_what_they_need_are_refused() {
        assert!(Probe::of_check(&CheckInfo::default()).is_err());
        assert!(Probe::of_health_check(&HealthCheck::default()).is_err());
        let http = health_check::HttpCheckInfo { port: 70_000, ..Default::default() };
        let check = HealthCheck { http: Some(http), ..Default::default() };
        assert_eq!(Probe::of_health_check(&check).err(), Some(NO_PORT));
    }
}
