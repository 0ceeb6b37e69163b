//! The references in a task that the masters resolve, instead of the agent's resolver.

use protocol::v1;

const SECRET: &str = "mesolith:secret/";
const MOUNT: &str = "mesolith:mount/";
const IMAGE: &str = "mesolith:image/";

/// A part of a task's definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference<'a> {
    /// The secret with this name, in the version that the definition pins.
    Secret(&'a str),
    /// The secret, file or directory that the container mounts at this path.
    Mount(&'a str),
    /// The location of the pushed image with this name.
    Image(&'a str),
}

impl<'a> Reference<'a> {
    /// Reads the name of a Mesos reference. Returns `None` for one to the agent's resolver.
    pub fn parse(name: &'a str) -> Option<Self> {
        let secret = name.strip_prefix(SECRET).map(Self::Secret);
        secret
            .or(name.strip_prefix(MOUNT).map(Self::Mount))
            .or(name.strip_prefix(IMAGE).map(Self::Image))
    }

    /// Returns the name that [`Self::parse`] reads.
    pub fn name(self) -> String {
        match self {
            Self::Secret(name) => format!("{SECRET}{name}"),
            Self::Mount(path) => format!("{MOUNT}{path}"),
            Self::Image(name) => format!("{IMAGE}{name}"),
        }
    }

    /// Returns the Mesos form.
    pub fn encode(self) -> v1::Secret {
        v1::Secret {
            r#type: Some(v1::secret::Type::Reference as i32),
            reference: Some(v1::secret::Reference { name: self.name(), key: None }),
            value: None,
        }
    }
}
