//! One flag of `docker run`: the user's spelling, and the setting that it was parsed to.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::flag::{self, Flag};
use crate::network::expand;
use crate::setting::Setting;
use crate::values::{Error, Parsed};

/// A flag of `docker run`, without its dashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Parameter", deny_unknown_fields, expecting = "struct Parameter")]
struct Spelling {
    key: String,
    value: String,
}

/// A flag of `docker run`, which is parsed when it is built or deserialized.
///
/// It is stored, compared and launched as the user spelled it, because another spelling would change the fingerprint of
/// its definition. An invalid one is kept too: admission reports its [error](Self::error).
#[derive(Clone)]
pub struct Parameter {
    spelling: Spelling,
    flag: Option<Flag>,
    setting: Parsed<Setting>,
}

impl Parameter {
    /// Parses a key, which has no leading dashes, and its value.
    pub fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        let (key, value) = (key.into(), value.into());
        let flag = Flag::parse(&key);
        let setting = match flag {
            Some(flag) => Setting::parse(flag, &value),
            None => Err("is not a flag of `docker run`".into()),
        };
        Self { spelling: Spelling { key, value }, flag, setting }
    }

    /// Parses the value of a flag.
    pub fn of(flag: Flag, value: impl Into<String>) -> Self {
        Self::new(flag.key(), value)
    }

    /// Returns its flag, unless Docker has none with its key.
    pub fn flag(&self) -> Option<Flag> {
        self.flag
    }

    /// Returns what it requests, if that is known.
    pub fn setting(&self) -> Option<&Setting> {
        self.setting.as_ref().ok()
    }

    /// Returns why an agent rejects it.
    pub fn error(&self) -> Option<Error> {
        match &self.setting {
            Err(error) => Some(error.clone()),
            Ok(Setting::Mount { unsupported_option: Some(option), .. }) => {
                Some(Error::Unsupported(format!("has the unsupported option '{option}'")))
            }
            Ok(_) => None,
        }
    }

    /// Returns the key and the value as the user wrote them, for launches and messages. Decisions read
    /// [`Self::setting`].
    pub fn spelling(&self) -> (&str, &str) {
        (&self.spelling.key, &self.spelling.value)
    }

    /// Returns the name of its key in a Compose file.
    pub fn compose_key(&self) -> String {
        flag::compose_key(self.flag, &self.spelling.key)
    }

    /// Replaces its value, and keeps the spelling of its key.
    pub fn set_value(&mut self, value: impl Into<String>) {
        *self = Self::new(std::mem::take(&mut self.spelling.key), value);
    }

    /// Replaces the placeholders, if it sets the container's hostname.
    pub fn expand_hostname(&mut self, hostname: &str, slot: u32) {
        if self.flag == Some(Flag::Hostname) {
            self.set_value(expand(&self.spelling.value, hostname, slot));
        }
    }
}

impl PartialEq for Parameter {
    fn eq(&self, other: &Self) -> bool {
        self.spelling == other.spelling
    }
}

impl Eq for Parameter {}

impl fmt::Debug for Parameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, value) = self.spelling();
        f.debug_struct("Parameter").field("key", &key).field("value", &value).finish()
    }
}

impl Serialize for Parameter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.spelling.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Parameter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Spelling::deserialize(deserializer).map(|Spelling { key, value }| Self::new(key, value))
    }
}

impl JsonSchema for Parameter {
    fn schema_name() -> Cow<'static, str> {
        Spelling::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Spelling::json_schema(generator)
    }
}
