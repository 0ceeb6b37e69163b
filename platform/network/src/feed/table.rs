//! A persistent map from keys to JSON values.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// An encoded value. Clones share it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Json(Arc<RawValue>);

impl Json {
    /// Encodes a value. Returns `None`, and logs the cause, if it has no JSON form.
    pub fn of<T: Serialize>(value: &T) -> Option<Self> {
        let encoded = serde_json::value::to_raw_value(value);
        let encoded = encoded.inspect_err(|error| tracing::error!(%error, "cannot encode a value"));
        encoded.ok().map(|it| Self(it.into()))
    }

    /// Decodes the value, unless it has another type.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.0.get()).ok()
    }

    /// Returns the encoded form.
    pub fn text(&self) -> &str {
        self.0.get()
    }
}

impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        self.0.get() == other.0.get()
    }
}

/// Values can contain private keys.
impl std::fmt::Debug for Json {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.text().len())
    }
}

/// Keys and JSON values. Clones share their contents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Table(pub(super) OrdMap<Arc<str>, Json>);

impl Table {
    /// Sets a key, unless it already has this value.
    pub fn set<T: Serialize>(&mut self, key: &str, value: &T) {
        if let Some(value) = Json::of(value).filter(|it| self.0.get(key) != Some(it)) {
            self.0.insert(key.into(), value);
        }
    }

    /// Removes a key, if it exists.
    pub fn remove(&mut self, key: &str) {
        if self.0.contains_key(key) {
            self.0.remove(key);
        }
    }

    /// Decodes the value of a key.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        self.0.get(key)?.decode()
    }

    /// Returns whether it has no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the keys that start with `prefix`.
    pub fn keys<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let later = self.0.range::<_, Arc<str>>(Arc::<str>::from(prefix)..).map(|(key, _)| &**key);
        later.take_while(move |key| key.starts_with(prefix))
    }

    /// Iterates over the keys that were set or removed since `old`. It skips the parts that the tables share.
    pub fn changed_since<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a str> {
        old.0.diff(&self.0).map(|item| match item {
            DiffItem::Add(key, _)
            | DiffItem::Update { new: (key, _), .. }
            | DiffItem::Remove(key, _) => &**key,
        })
    }
}
