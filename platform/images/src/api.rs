//! The JSON bodies that clients, masters and agents exchange about pushed images.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::blob::Key;

/// The response to `GET /api/images`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Images {
    pub images: Vec<Image>,
}

/// One tag, or an image without a tag.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "PushedImage")]
pub struct Image {
    /// Such as `shop/web`.
    pub name: String,
    /// An image without one is kept for a rollback, or is about to be deleted.
    pub tag: Option<String>,
    /// The digest of its config.
    pub id: String,
    /// The name by which a definition refers to exactly this image.
    pub reference: String,
    pub layers: usize,
    /// The compressed size of the blobs that connected agents have, including those that other images share.
    pub bytes: u64,
    /// The number of connected hosts that have the rarest of its blobs.
    pub hosts: usize,
    pub pushed_at: String,
    /// The services that have a version with it, and the jobs.
    pub used_by: Vec<String>,
}

/// The body of `PUT /api/images/names/{name}`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Push {
    /// The digest of the config.
    pub id: String,
    /// The config's `rootfs.diff_ids`.
    pub layers: Vec<String>,
}

/// The response to a [`Push`].
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Pushed {
    /// The blobs to upload before the request is repeated. If there are none, the name refers to the image.
    pub missing: Vec<String>,
    /// As in [`Image`].
    pub hosts: usize,
    /// The architectures that the connected agents have reported, under their OCI names.
    #[serde(default)]
    pub architectures: Vec<String>,
}

/// The leader's response to an agent that launches a task with a pushed image.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Location {
    pub namespace: String,
    pub id: String,
    /// By the digests of the config and the layers.
    pub sources: BTreeMap<String, Vec<Source>>,
}

/// An agent, with the permission for one request to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub endpoint: Endpoint,
    pub ticket: String,
}

/// The HTTP port of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint {
    pub address: String,
    /// Its certificate has this name, or the host of `address`.
    pub hostname: String,
    pub uses_tls: bool,
}

/// What an agent stores.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Inventory {
    /// With their sizes.
    pub(crate) blobs: BTreeMap<Key, u64>,
    /// What further blobs may use.
    pub(crate) free_bytes: u64,
}
