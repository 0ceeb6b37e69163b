//! Passes the connection settings of a command to the library for schedulers.

use std::time::Duration;

use anyhow::ensure;
use http::StatusCode;
use http::header::AUTHORIZATION;
use mesolith_framework::Config;
use mesolith_framework::config::Masters;
use mesolith_framework::transport::client::Endpoint;
use platform_state::audit::REASON_HEADER;

use super::leader::Leader;
use super::source::MasterSource;
use super::{http as wire, trust};

impl Leader {
    /// Returns the settings of a framework. Like any command, it fails at once without a leader or a valid credential.
    pub(crate) async fn framework_config(&self, grace_period: Duration) -> anyhow::Result<Config> {
        let mut endpoint = Endpoint::scheduler(String::new());
        let (leader, reply) = self.get(&endpoint.path).await?;
        let status = reply.status();
        let text = String::from_utf8_lossy(&wire::body(&leader, reply).await?).trim().to_owned();
        ensure!(
            status == StatusCode::METHOD_NOT_ALLOWED,
            "the master rejected the call with status {}: {text}",
            status.as_u16()
        );
        endpoint.tls = trust::trust().map(|it| it.connector.clone().into());
        endpoint.token = trust::renewed_token();
        if let Some(authorization) = trust::authorization(&leader) {
            endpoint.headers.insert(AUTHORIZATION, authorization.try_into()?);
        }
        if let Some(reason) = trust::REASON.get() {
            endpoint.headers.insert(REASON_HEADER, reason.try_into()?);
        }
        let masters = |source: &MasterSource| match source {
            MasterSource::ZooKeeper(url) => Ok(Masters::ZooKeeper(url.clone())),
            MasterSource::Addresses(_) => Masters::load(&source.texts().join(",")),
        };
        let masters = self.sources.iter().map(masters).collect::<anyhow::Result<_>>()?;
        Ok(Config { masters, endpoint, principal: None, grace_period })
    }
}
