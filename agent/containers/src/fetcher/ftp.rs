//! Downloads files over FTP.

use std::net::IpAddr;

use bytes::BytesMut;
use futures::{StreamExt, stream};
use percent_encoding::percent_decode_str;
use suppaftp::tokio::AsyncFtpStream;
use suppaftp::types::{FileType, Mode};
use tokio::io::AsyncReadExt;
use url::Url;

use super::download::Opened;
use crate::download::DownloadError;

const PORT: u16 = 21;
/// The default user and password.
const ANONYMOUS: &str = "anonymous";
const CHUNK_BYTES: usize = 64 << 10;

/// Requests `ftp://[user[:password]@]host[:port]/path`. The path is relative to the user's home directory. Returns the
/// size if the server reports it.
pub(super) async fn open(uri: &Url) -> Result<Opened, DownloadError> {
    let host = uri.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let mut server = AsyncFtpStream::connect((host, uri.port().unwrap_or(PORT))).await?;
    let is_v6 = server.get_ref().await.peer_addr().is_ok_and(|it| matches!(it.ip(), IpAddr::V6(_)));
    server.set_mode(if is_v6 { Mode::ExtendedPassive } else { Mode::Passive });
    // Connects only to the server itself, whatever address its passive reply names.
    server.set_passive_nat_workaround(true);
    let (user, password) = login(uri);
    server.login(user, password).await?;
    server.transfer_type(FileType::Binary).await?;
    let path = decode(uri.path().strip_prefix('/').unwrap_or_default());
    let size_bytes = server.size(&path).await.ok().map(|size| size as u64);
    let file = server.retr_as_stream(&path).await?;
    let chunks = stream::try_unfold(file, |mut file| async move {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        if file.read_buf(&mut chunk).await.map_err(DownloadError::Cut)? > 0 {
            return Ok(Some((chunk.freeze(), file)));
        }
        // Only the server's reply distinguishes a truncated transfer from a complete one.
        file.finish().await?;
        Ok(None)
    });
    Ok((size_bytes, chunks.boxed()))
}

fn login(uri: &Url) -> (String, String) {
    let user = Some(uri.username()).filter(|user| !user.is_empty());
    (decode(user.unwrap_or(ANONYMOUS)), decode(uri.password().unwrap_or(ANONYMOUS)))
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::io::{BufRead, BufReader, Lines};
    use std::process::{Child, ChildStderr, Command, Stdio};

    use crate::fetcher::ContentError;
    use crate::fetcher::content::Content;
    use crate::fetcher::tests::sources;

    /// An FTP server that is killed when dropped.
    struct Server {
        process: Child,
        address: String,
        directory: tempfile::TempDir,
        /// Kept open, because the server continues to log.
        _log: Lines<BufReader<ChildStderr>>,
    }

    impl Drop for Server {
        fn drop(&mut self) {
            let _ = self.process.kill();
            let _ = self.process.wait();
        }
    }

    impl Server {
        fn start(flags: &[&str]) -> Option<Self> {
            let directory = tempfile::tempdir().expect("a directory");
            let mut command = Command::new("/usr/bin/python3");
            command.args(["-m", "pyftpdlib", "-i", "127.0.0.1", "-p", "0", "-d"]);
            command.arg(directory.path()).args(flags).stderr(Stdio::piped());
            let mut process = command.spawn().ok()?;
            let mut log = BufReader::new(process.stderr.take()?).lines();
            let address = log.by_ref().map_while(Result::ok).find_map(|line| {
                let (_, rest) = line.split_once("starting FTP server on ")?;
                Some(rest.split_once(',')?.0.to_owned())
            });
            let Some(address) = address else {
                agent_sys::testing::skip("requires python3-pyftpdlib");
                return None;
            };
            Some(Self { process, address, directory, _log: log })
        }

        async fn fetch(&self, user: &str, path: &str) -> Result<Vec<u8>, ContentError> {
            let uri = format!("ftp://{user}{}/{path}", self.address);
            let fetched = self.directory.path().join("fetched");
            let content = Content::open(&uri, None, &sources(self.directory.path())).await?;
            content.write(File::create(&fetched).expect("created")).await?;
            Ok(fs::read(fetched).expect("read"))
        }
    }

    #[tokio::test]
    async fn anonymous_downloads_are_complete() {
        let Some(server) = Server::start(&[]) else { return };
        let large: Vec<u8> = (0..1_000_000).map(|number| (number % 251) as u8).collect();
        fs::create_dir(server.directory.path().join("a b")).expect("created");
        fs::write(server.directory.path().join("a b/large"), &large).expect("written");
        assert!(server.fetch("", "a%20b/large").await.expect("fetched") == large);
        let error = server.fetch("", "a%20b/none").await.expect_err("there is none");
        assert!(matches!(error, ContentError::Download(_)), "{error:?}");
    }

    #[tokio::test]
    async fn a_uri_may_name_a_user() {
        let Some(server) = Server::start(&["-u", "me", "-P", "p@ss"]) else { return };
        fs::write(server.directory.path().join("own"), "mine").expect("written");
        assert_eq!(server.fetch("me:p%40ss@", "own").await.expect("fetched"), b"mine");
        server.fetch("me:wrong@", "own").await.expect_err("it is not the password");
        server.fetch("", "own").await.expect_err("anonymous login is disabled");
    }
}
