//! The value of `--master`: a list of addresses, a ZooKeeper URL, or a file with either.

use std::str::FromStr;

use super::address::Address;
use super::leader::LeaderError;

/// Where to find masters.
#[derive(Clone, Debug)]
pub enum MasterSource {
    Addresses(Vec<Address>),
    ZooKeeper(zookeeper::Url),
}

impl FromStr for MasterSource {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let text = super::files::read_setting(text)?;
        if text.starts_with(zookeeper::SCHEME) {
            return Ok(Self::ZooKeeper(text.parse()?));
        }
        let parse =
            |it: &str| it.trim().trim_start_matches("http://").trim_end_matches('/').parse();
        Ok(Self::Addresses(text.split(',').map(parse).collect::<Result<_, _>>()?))
    }
}

impl MasterSource {
    /// Returns the addresses or the URL, as a context stores them.
    pub fn texts(&self) -> Vec<String> {
        match self {
            Self::Addresses(addresses) => addresses.iter().map(ToString::to_string).collect(),
            Self::ZooKeeper(url) => vec![url.to_string()],
        }
    }

    /// Returns the listed addresses, or those of the leader that is currently published.
    pub(super) async fn resolve(&self) -> Result<Vec<Address>, LeaderError> {
        match self {
            Self::Addresses(addresses) => Ok(addresses.clone()),
            Self::ZooKeeper(url) => match Box::pin(zookeeper::lookup(url)).await {
                Ok(found) => Ok(found.iter().filter_map(|address| address.parse().ok()).collect()),
                Err(error) => Err(LeaderError::ZooKeeper(url.to_string(), error)),
            },
        }
    }
}
