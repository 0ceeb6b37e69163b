//! The scope and lifetime of a v0 authentication.

use libprocess::messages::{Encoded, KillTask, Named, RegisterFramework, UnregisterFramework};
use nix::sys::signal::{Signal, raise};
use serde_json::json;
use tempfile::NamedTempFile;

use super::driver::{Driver, info};
use super::{assert_served, frameworks, start};
use crate::world::eventually;

/// Writes the credentials of `web` and `other`, and returns the flag that names the file.
fn write_credentials(file: &NamedTempFile, web_secret: &str) -> String {
    let all =
        json!([{"principal": "web", "secret": web_secret}, {"principal": "other", "secret": "s"}]);
    std::fs::write(file, json!({"credentials": all}).to_string()).expect("written");
    format!("--credentials={}", file.path().display())
}

#[tokio::test]
async fn another_connection_gets_the_principal_only_if_client_hosts_are_trusted() {
    let file = NamedTempFile::new().expect("a file");
    let credentials = write_credentials(&file, "s");
    for is_trusted in [false, true] {
        let flags = [&credentials, "--authenticate-frameworks", "--v0-trust-client-hosts"];
        let (_cluster, address, _agent) =
            start(if is_trusted { &flags[..] } else { &flags[..2] }).await;
        let mut driver = Driver::connect(&address).await;
        assert!(Driver::connect(&address).await.authenticate(&driver.pid, "web", "s").await);
        if is_trusted {
            driver.register().await;
            assert_eq!(frameworks(&address).await[0]["principal"], "web");
        } else {
            driver.send(RegisterFramework { framework_info: info(None) }).await;
            driver.expect_error("--v0-trust-client-hosts").await;
            assert_eq!(frameworks(&address).await, json!([]));
        }
    }
}

#[tokio::test]
async fn a_reload_revokes_a_changed_credential_on_open_connections() {
    let file = NamedTempFile::new().expect("a file");
    let (_cluster, address, _agent) =
        start(&[&write_credentials(&file, "s"), "--authenticate-frameworks"]).await;
    let (mut web, mut other) = (Driver::connect(&address).await, Driver::connect(&address).await);
    assert!(web.authenticate(&web.pid.clone(), "web", "s").await);
    assert!(other.authenticate(&other.pid.clone(), "other", "s").await);
    let (framework_id, other_id) = (web.register().await, other.register().await);

    write_credentials(&file, "new");
    // The masters of concurrent tests reload too, and their files are unchanged.
    raise(Signal::SIGHUP).expect("a signal");
    eventually("the reload", || async {
        let mut driver = Driver::connect(&address).await;
        driver.authenticate(&driver.pid.clone(), "web", "new").await
    })
    .await;
    web.send(UnregisterFramework { framework_id }).await;
    web.expect_error("credential is no longer valid").await;
    assert_served(&mut other, &other_id).await;
    assert_eq!(frameworks(&address).await.as_array().map(Vec::len), Some(2));
}

#[tokio::test]
async fn large_messages_are_decoded_only_after_authentication() {
    let file = NamedTempFile::new().expect("a file");
    let (_cluster, address, _agent) =
        start(&[&write_credentials(&file, "s"), "--authenticate-frameworks"]).await;
    let mut driver = Driver::connect(&address).await;
    let large = || Encoded { name: KillTask::NAME, body: vec![0xff; 1 << 20] };
    driver.send(large()).await;
    driver.expect_error("before authentication").await;
    assert!(driver.authenticate(&driver.pid.clone(), "web", "s").await);
    driver.send(large()).await;
    driver.expect_error("Failed to parse").await;
}
