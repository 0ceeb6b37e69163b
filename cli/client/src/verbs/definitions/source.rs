//! The server that an import reads from.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use serde_json::Value;

use crate::client::{Address, Leader, OtherCluster};

#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct Source {
    /// URL of the server to import from
    #[arg(value_name = "URL")]
    url: http::Uri,

    /// JSON file with the credential for that server: {"principal":"ops","secret":"…"}
    #[arg(long, value_name = "PATH")]
    from_credential: Option<PathBuf>,

    /// PEM file with the CA certificates that verify an https URL
    #[arg(long, value_name = "PATH")]
    from_ca_file: Option<PathBuf>,
}

impl Source {
    /// Reads a route below the URL.
    pub(crate) async fn get(&self, route: &str) -> anyhow::Result<Value> {
        let is_tls = self.url.scheme_str() == Some("https");
        ensure!(
            is_tls == self.from_ca_file.is_some(),
            "an https URL and --from-ca-file require each other"
        );
        let host = self.url.host().context("the URL has no host")?;
        let port = self.url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let address: Address = format!("{host}:{port}").parse()?;
        let path = format!("{}{route}", self.url.path().trim_end_matches('/'));
        let other = OtherCluster::load(
            self.from_ca_file.as_deref(),
            None,
            self.from_credential.as_deref(),
        )?;
        let response = other.scope(Leader::among(&[address]).get_json::<Value>(&path)).await;
        Ok(response.with_context(|| format!("cannot read {}", self.url))?.1)
    }
}
