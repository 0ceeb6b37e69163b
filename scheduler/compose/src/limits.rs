//! The limits of a project, which are lower on a master than in a client.

/// What a project may expand to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The memory of the YAML with its aliases, and separately that of all later growth.
    pub(crate) bytes: usize,
    /// The memory of the working copies. Loading makes two of each file, and `extends` more.
    pub(crate) copied_bytes: usize,
    pub(crate) services: usize,
    /// The ports of all services, with each port of a range.
    pub(crate) ports: usize,
    /// The variables of one service. Admission limits its whole definition, but only after all are built and encoded.
    pub(crate) environment_bytes: usize,
    /// The items of each list in a service other than its ports. The translation compares them with each other.
    pub(crate) items: usize,
    /// The used entries of each top-level section, such as `volumes`. The translation and the leader compare them with each other.
    pub(crate) entries: usize,
}

impl Limits {
    /// For local files, which use only the client's own memory.
    pub(crate) const FILES: Self = Self {
        bytes: 128 << 20,
        copied_bytes: 128 << 20,
        services: usize::MAX,
        ports: usize::MAX,
        environment_bytes: usize::MAX,
        items: usize::MAX,
        entries: usize::MAX,
    };
    /// For a text that a master translates. A namespace has at most 1,000 services, and a change 16 MiB.
    pub(crate) const TEXT: Self = Self {
        bytes: 16 << 20,
        copied_bytes: 48 << 20,
        services: 1000,
        ports: 4096,
        environment_bytes: 128 << 10,
        items: 1000,
        entries: 2000,
    };

    pub(crate) fn check_services(self, count: usize) -> Result<(), String> {
        if count > self.services {
            return Err(format!(
                "the file has more than {} services; split the project",
                self.services
            ));
        }
        Ok(())
    }
}
