//! The key-value facts that describe an event or an item of the state.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde::{Serialize, Serializer};

use crate::filter::Field;
use crate::suggest::short;

/// The value of one field of an event or a state item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(untagged)]
pub enum Fact {
    /// An id, a name or a message.
    Text(String),
    /// An integer.
    Number(i64),
    /// Several ids or names.
    List(Vec<String>),
}

/// The named fields of an event, such as `task_id`, in display order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts(pub Vec<(Cow<'static, str>, Fact)>);

impl Fact {
    /// Returns whether the value is an empty string or list.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Text(text) => text.is_empty(),
            Self::List(texts) => texts.is_empty(),
            Self::Number(_) => false,
        }
    }

    /// Returns the strings in the value.
    pub fn texts(&self) -> &[String] {
        match self {
            Self::Text(text) => std::slice::from_ref(text),
            Self::List(texts) => texts,
            Self::Number(_) => &[],
        }
    }
}

impl Facts {
    /// Returns the value of a field.
    pub fn get(&self, name: &str) -> Option<&Fact> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, fact)| fact)
    }

    /// Strips the cluster prefix from generated ids, which leaves `S0` for an agent. All filters accept short ids.
    #[must_use]
    pub fn shortened(mut self, cluster: &str) -> Self {
        let generated = [Field::Framework, Field::Agent, Field::Offer];
        let shorten = |text: &mut String| *text = short(text, cluster).to_owned();
        for (name, fact) in &mut self.0 {
            if generated.iter().any(|field| field.facts().contains(&&**name)) {
                match fact {
                    Fact::Text(text) => shorten(text),
                    Fact::List(list) => list.iter_mut().for_each(shorten),
                    Fact::Number(_) => {}
                }
            }
        }
        self
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Text(text) => f.write_str(text),
            Self::List(list) => f.write_str(&list.join(",")),
        }
    }
}

impl Serialize for Facts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, fact)| (name, fact)))
    }
}

impl<'de> Deserialize<'de> for Facts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct InOrder;
        impl<'de> Visitor<'de> for InOrder {
            type Value = Facts;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a map of event fields")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Facts, A::Error> {
                let mut facts = Facts::default();
                while let Some((name, fact)) = map.next_entry::<String, Fact>()? {
                    facts.0.push((name.into(), fact));
                }
                Ok(facts)
            }
        }
        deserializer.deserialize_map(InOrder)
    }
}
