//! Binds the agent's TCP port and the optional Unix socket for executors.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_config::Flags;
use tokio::net::{TcpListener, UnixListener};

use super::RunError;
use super::address::advertised_ip;

/// How long a child of a killed agent may still hold the port.
const BIND_RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a Unix socket path, excluding the terminating NUL.
const PATH_BYTES_MAX: usize = 107;

/// Binds the port. Returns the listener, the bound port and the advertised address.
pub(crate) async fn port(config: &Flags) -> Result<(TcpListener, u16, SocketAddr), RunError> {
    config.check_exposure()?;
    config.exposure().log();
    let address = SocketAddr::new(config.ip(), config.port);
    let failed = |source| RunError::Listen { address, source };
    let listener =
        bind_with_retries(async || TcpListener::bind(address).await).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    let advertised = SocketAddr::new(advertised_ip(config), config.advertise_port.unwrap_or(port));
    Ok((listener, port, advertised))
}

/// Binds the executor socket if it is enabled, and returns it with its path.
pub(crate) async fn socket(config: &Flags) -> Result<Option<(UnixListener, PathBuf)>, RunError> {
    let Some(path) = config.executors.socket(&config.work_dir) else { return Ok(None) };
    if config.tls.requires_client_cert() {
        let message = "client certificates are not supported on a Unix socket: remove \
         --http-executor-domain-sockets or --ssl-require-client-cert";
        let source = io::Error::new(io::ErrorKind::InvalidInput, message);
        return Err(RunError::File { path, source });
    }
    let mut agent_dirs = vec![config.work_dir.clone(), config.runtime_dir()];
    agent_dirs.extend(config.fetcher.fetcher_cache_dir.clone());
    let bound = bind_with_retries(async || make_socket(&path, &agent_dirs)).await;
    bound.map(Some).map_err(|source| RunError::File { path, source })
}

/// Binds the socket of confined executors, which needs executor tokens. Without it, the agent rejects only those executors.
/// Also returns its path in their containers.
pub(crate) async fn confined_socket(config: &Flags) -> Option<(UnixListener, PathBuf)> {
    config.secrets.jwt_secret_key.as_ref()?;
    let path = config.runtime_dir().join(agent_model::layout::CONFINED_SOCKETS).join("agent.sock");
    let bound = bind_with_retries(async || make_socket(&path, &[])).await;
    let (listener, _) = bound
        .inspect_err(
            |error| tracing::warn!(%error, "cannot create the socket of confined executors"),
        )
        .ok()?;
    Some((listener, agent_model::environment::CONFINED_SOCKET.into()))
}

/// Binds an address, with retries: a shim that a killed agent had just forked holds the socket until it calls `exec`.
async fn bind_with_retries<T>(bind: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
    let tried = Instant::now();
    loop {
        match bind().await {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && tried.elapsed() < BIND_RETRY_TIMEOUT =>
            {
                tokio::time::sleep(BIND_RETRY_TIMEOUT / 100).await;
            }
            bound => return bound,
        }
    }
}

/// Creates the world-writable socket, replacing a stale one.
///
/// The whole directory is mounted into containers, so that they see the socket of a restarted agent. It must therefore
/// be otherwise empty, and not one of the `agent_dirs`.
fn make_socket(location: &Path, agent_dirs: &[PathBuf]) -> io::Result<(UnixListener, PathBuf)> {
    let reject = |message: String| Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    let (true, Some(directory), Some(name)) =
        (location.is_absolute(), location.parent(), location.file_name())
    else {
        return reject("the socket path must be absolute and end in a file name".to_owned());
    };
    fs::create_dir_all(directory)?;
    let directory = directory.canonicalize()?;
    let path = directory.join(name);
    let length = path.as_os_str().len();
    if length > PATH_BYTES_MAX {
        return reject(format!(
            "the socket path is {length} bytes long, but the maximum is {PATH_BYTES_MAX}; set --domain-socket-location"
        ));
    }
    if agent_dirs.contains(&directory) {
        let message = "the socket's directory is visible to executors, so it cannot be one of the agent's; use \
         a dedicated directory";
        return reject(message.to_owned());
    }
    for entry in fs::read_dir(&directory)? {
        let other = entry?.file_name();
        if other != name {
            let other = other.to_string_lossy();
            return reject(format!(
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
            Err(message) => {
                assert!(found.is_err_and(|it| it.contains(message)), "{}", path.display());
            }
        }
    }

    #[tokio::test]
    async fn executor_socket_is_rejected_with_client_certificates() {
        let flags =
            "--master a:1 --work_dir /w --http_executor_domain_sockets --ssl_require_client_cert";
        let error = socket(&parse(flags).expect("valid flags")).await.expect_err("rejected");
        assert!(error_chain(&error).contains("certificates are not supported"), "{error}");
    }

    /// Mesos puts the socket there, but executors could then read the specs of all containers.
    #[tokio::test]
    async fn socket_in_the_runtime_directory_is_rejected() {
        let run = tempfile::tempdir().expect("a temporary directory");
        let run = run.path().canonicalize().expect("a directory").display().to_string();
        let flags = format!(
            "--master a:1 --work_dir /w --http_executor_domain_sockets --runtime_dir {run} --domain_socket_location {run}/s"
        );
        let error = socket(&parse(&flags).expect("valid flags")).await.expect_err("rejected");
        assert!(error_chain(&error).contains("one of the agent's"), "{error}");
    }

    #[tokio::test]
    async fn stale_socket_is_replaced() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = work.path().join("own/agent.sock");
        let served = make_socket(&path, &[]).expect("created");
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
