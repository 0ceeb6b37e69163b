//! The mount of a persistent volume that is not among a task's resources.

use protocol::v1::volume::source::DockerVolume;
use protocol::v1::{Parameter, Parameters};

const DRIVER: &str = "mesolith-group";
const ROLE: &str = "role";
const NO_COPY: &str = "nocopy";

/// A group volume on the task's agent. The agent mounts it only if the leader resolves the
/// [reference](crate::Reference::Mount) to its path, whose content is the volume's seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupVolume<'a> {
    pub role: &'a str,
    /// The persistence id.
    pub id: &'a str,
    /// Whether it starts with its seed, instead of the image's files.
    pub no_copy: bool,
}

impl<'a> GroupVolume<'a> {
    /// Reads the source of a mount. Returns `None` for a volume of another driver.
    pub fn parse(source: &'a DockerVolume) -> Option<Self> {
        let options = || source.driver_options.iter().flat_map(|it| &it.parameter);
        (source.driver() == DRIVER).then(|| Self {
            role: options().find(|it| it.key == ROLE).map_or("", |it| &it.value),
            id: &source.name,
            no_copy: options().any(|it| it.key == NO_COPY && it.value == "true"),
        })
    }

    /// Returns whether a persistence id has the form that the scheduler gives a group volume.
    pub fn has_id(id: &str) -> bool {
        id.split('#').nth(2) == Some("group")
    }

    /// Returns the Mesos form.
    pub fn encode(self) -> DockerVolume {
        let options = [(ROLE, self.role.to_owned()), (NO_COPY, self.no_copy.to_string())];
        let parameter = options.map(|(key, value)| Parameter { key: key.into(), value }).into();
        DockerVolume {
            driver: Some(DRIVER.into()),
            name: self.id.into(),
            driver_options: Some(Parameters { parameter }),
        }
    }
}
