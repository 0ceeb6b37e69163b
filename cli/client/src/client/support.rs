//! The oldest cluster that this release works with.

use anyhow::ensure;

use super::leader::Leader;
use super::typed::TooOld;

/// The major and minor version of the previous release.
const OLDEST_RELEASE: (u32, u32) = (0, 5);
/// The feature level of that release.
const OLDEST_LEVEL: u32 = 7;

/// Why a cluster is too old for this release.
#[derive(Debug, thiserror::Error)]
#[error(
    "{cause}, and this release requires {major}.{minor}.0 at feature level {OLDEST_LEVEL}. Upgrade all hosts to \
     {major}.{minor}.0 first, with the `mesolith` of that release and no --max-feature-level, or stop all daemons and \
     start the new ones",
    major = OLDEST_RELEASE.0,
    minor = OLDEST_RELEASE.1
)]
pub(crate) struct Unsupported {
    cause: String,
}

/// Rejects a cluster at a lower feature level than that of the previous release.
pub(crate) fn check_level(level: u32) -> Result<(), Unsupported> {
    if level >= OLDEST_LEVEL {
        return Ok(());
    }
    Err(Unsupported { cause: format!("the cluster is at feature level {}", level.max(1)) })
}

/// Rejects a host whose release, such as `0.4.0`, precedes the previous one.
pub(crate) fn check_release(host: &str, release: &str) -> Result<(), Unsupported> {
    let mut numbers = release.split('.').map_while(|number| number.parse::<u32>().ok());
    match numbers.next().zip(numbers.next()) {
        Some(version) if version < OLDEST_RELEASE => {
            Err(Unsupported { cause: format!("{host} runs release {release}") })
        }
        _ => Ok(()),
    }
}

impl Leader {
    /// Rejects masters that would misread the requests of this release.
    ///
    /// The list of volumes states the level, and unlike the quorum's status it is open to the members of a namespace.
    pub(crate) async fn check_supported(&self) -> anyhow::Result<()> {
        let has_level = match self.call(routes::VOLUMES).await {
            Err(error) if error.is::<TooOld>() => false,
            listed => listed?.has_level_7,
        };
        let cause = format!("the cluster is below feature level {OLDEST_LEVEL}");
        ensure!(has_level, Unsupported { cause });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::Address;

    /// Checks a master that sends one response.
    async fn check_master(status: &str, body: &str) -> anyhow::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            assert!(stream.read(&mut [0; 4096]).await.expect("a request") > 0);
            stream.write_all(response.as_bytes()).await.expect("sent");
        });
        Leader::among(&[Address::new("127.0.0.1", port)]).check_supported().await
    }

    #[tokio::test]
    async fn masters_below_the_oldest_level_are_rejected_with_the_way_forward() {
        check_master("200 OK", r#"{"volumes": [], "hasLevel7": true}"#).await.expect("supported");
        for (status, body) in [
            ("200 OK", r#"{"volumes": [], "acceptsMetadata": true, "hasLevel7": false}"#),
            ("200 OK", r#"{"volumes": []}"#),
            ("404 Not Found", ""),
        ] {
            let error = check_master(status, body).await.expect_err(body).to_string();
            assert!(error.contains("Upgrade all hosts to 0.5.0 first"), "{error}");
            assert!(error.contains("or stop all daemons"), "{error}");
        }
        let denied = check_master("403 Forbidden", "no access").await.expect_err("denied");
        assert_eq!(denied.to_string(), "no access");
    }
}
