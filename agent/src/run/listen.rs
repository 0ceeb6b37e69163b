//! Binds the agent's TCP port and the optional Unix socket for executors.

use std::fs::{self, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_config::Config;
use tokio::net::{TcpListener, UnixListener};

use super::RunError;

/// How long a port may be held by what a killed agent left.
const HELD: Duration = Duration::from_secs(2);
/// Longest path that a socket's address can hold: it ends with a zero.
const PATH_BYTES_MAX: usize = 107;

/// Takes the port, and says which one it is and what others are told of it.
pub(crate) async fn port(config: &Config) -> Result<(TcpListener, u16, SocketAddr), RunError> {
    let address = SocketAddr::new(config.ip, config.port);
    let failed = |source| RunError::Listen { address, source };
    let listener = take(async || TcpListener::bind(address).await).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    let told = SocketAddr::new(advertised_ip(config), config.advertise_port.unwrap_or(port));
    Ok((listener, port, told))
}

/// Makes the socket for executors if there is to be one, and says where it is.
pub(crate) async fn socket(config: &Config) -> Result<Option<(UnixListener, PathBuf)>, RunError> {
    let Some(path) = config.executors.socket(&config.work_dir) else { return Ok(None) };
    if config.tls.requires_client_cert() {
        let why = "client certificates are not supported on a Unix socket: remove \
         --http-executor-domain-sockets or --ssl-require-client-cert";
        let source = io::Error::new(io::ErrorKind::InvalidInput, why);
        return Err(RunError::File { path, source });
    }
    let mut filled = vec![config.work_dir.clone(), config.runtime_dir()];
    filled.extend(config.fetcher.fetcher_cache_dir.clone());
    let bound = take(async || make_socket(&path, &filled)).await;
    bound.map(Some).map_err(|source| RunError::File { path, source })
}

/// Takes what only one agent has. A killed one may have left a shim that it had just forked, which holds it until it
/// becomes a program of its own.
async fn take<T>(bind: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
    let tried = Instant::now();
    loop {
        match bind().await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && tried.elapsed() < HELD => {
                tokio::time::sleep(HELD / 100).await;
            }
            bound => return bound,
        }
    }
}

/// The address told to others. An agent that listens on all addresses tells the one that leads to
/// its master.
fn advertised_ip(config: &Config) -> IpAddr {
    let given = config.advertise_ip.or(Some(config.ip).filter(|ip| !ip.is_unspecified()));
    given.or_else(|| outgoing_ip(config)).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

fn outgoing_ip(config: &Config) -> Option<IpAddr> {
    let socket = UdpSocket::bind(SocketAddr::new(config.ip, 0)).ok()?;
    // Nothing is sent: connecting a datagram socket only chooses the way.
    socket.connect(config.master.first_peer()?).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// Makes the socket, for everybody on the machine. What an agent has left there that does not run any more gives way.
///
/// Containers find the whole directory, and so the sockets of later agents, too: nothing else may be in it, nor
/// will be, as in those that are to be `filled`.
fn make_socket(location: &Path, filled: &[PathBuf]) -> io::Result<(UnixListener, PathBuf)> {
    let refuse = |why: String| Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    let (true, Some(directory), Some(name)) =
        (location.is_absolute(), location.parent(), location.file_name())
    else {
        return refuse("the socket path must be absolute and end in a file name".to_owned());
    };
    fs::create_dir_all(directory)?;
    let directory = directory.canonicalize()?;
    let path = directory.join(name);
    let length = path.as_os_str().len();
    if length > PATH_BYTES_MAX {
        return refuse(format!(
            "the socket path is {length} bytes long, but the maximum is {PATH_BYTES_MAX}; set --domain-socket-location"
        ));
    }
    if filled.contains(&directory) {
        let why = "the socket's directory is visible to executors, so it cannot be one of the agent's; use \
         a dedicated directory";
        return refuse(why.to_owned());
    }
    for entry in fs::read_dir(&directory)? {
        let other = entry?.file_name();
        if other != name {
            let other = other.to_string_lossy();
            return refuse(format!(
                "the socket's directory is visible to executors and must be otherwise empty, but it contains {other}"
            ));
        }
    }
    if fs::symlink_metadata(&path).is_ok_and(|found| found.file_type().is_socket()) {
        if UnixStream::connect(&path).is_ok() {
            return Err(io::Error::new(
                io::ErrorKind::AddrInUse,
                "another agent is listening on the socket",
            ));
        }
        fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(&path, Permissions::from_mode(0o666))?;
    Ok((listener, path))
}

#[cfg(test)]
mod tests {
    use agent_model::error_text::error_chain;

    use super::*;
    use crate::testing::parse;

    fn check(path: &Path, expected: Result<(), &str>) {
        let found = make_socket(path, &[]).map(drop).map_err(|error| error.to_string());
        match expected {
            Ok(()) => assert_eq!(found, Ok(()), "{}", path.display()),
            Err(why) => assert!(found.is_err_and(|it| it.contains(why)), "{}", path.display()),
        }
    }

    #[tokio::test]
    async fn certificates_are_for_ports() {
        let flags =
            "--master a:1 --work_dir /w --http_executor_domain_sockets --ssl_require_client_cert";
        let error = socket(&parse(flags).expect("valid flags")).await.expect_err("refused");
        assert!(error_chain(&error).contains("certificates are not supported"), "{error}");
    }

    /// Where Mesos has it. Executors would find what all containers were given.
    #[tokio::test]
    async fn the_runtime_directory_is_no_place_for_a_socket() {
        let run = tempfile::tempdir().expect("a temporary directory");
        let run = run.path().canonicalize().expect("a directory").display().to_string();
        let flags = format!(
            "--master a:1 --work_dir /w --http_executor_domain_sockets --runtime_dir {run} --domain_socket_location {run}/s"
        );
        let error = socket(&parse(&flags).expect("valid flags")).await.expect_err("refused");
        assert!(error_chain(&error).contains("one of the agent's"), "{error}");
    }

    #[tokio::test]
    async fn a_socket_takes_the_place_of_one_that_nobody_serves() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = work.path().join("own/agent.sock");
        let served = make_socket(&path, &[]).expect("made");
        check(&path, Err("another agent"));
        drop(served);
        assert!(path.exists(), "it is left");
        check(&path, Ok(()));
        check(&work.path().join("agent.sock"), Err("it contains own"));
        check(Path::new("systemd:agent"), Err("must be absolute"));
        check(&work.path().join("long".repeat(30)), Err("the maximum is 107"));
        fs::remove_file(&path).expect("removed");
        fs::write(&path, "no socket").expect("written");
        check(&path, Err("in use"));
    }
}
