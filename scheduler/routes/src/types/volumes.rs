//! Persistent volumes, and what exists without a definition.

use scheduler_core::template::VolumeKind;

words! {
    VolumeState {
        InUse = "in-use",
        Idle = "idle",
        Retained = "retained",
        Unreachable = "unreachable",
        Lost = "lost",
        Outdated = "outdated",
        Destroying = "destroying",
    }

    WorkloadKind { Service = "service", Job = "job" }
}

/// The data to give up.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WipeVolumes {
    /// The index or id of an instance, or the name of a group volume. Without it, all retained volumes of the service are destroyed.
    pub instance: Option<String>,
}

/// The new service and owner of retained volumes.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveVolumes {
    /// The id of the service that takes them up.
    pub to: String,
    /// By default the owner stays.
    pub owner: Option<String>,
}

body! {
    pub struct Volumes {
        pub volumes: Vec<Volume>,
        pub kept_containers: Vec<KeptContainer>,
        /// Always `true`: files can have metadata, and a group volume an `origin`, a `subpath` and a `host`.
        pub accepts_metadata: bool,
        /// Always `true`: networks can be private, and a group volume can have a `kind` and `prunes`.
        pub has_level_7: bool,
        /// Whether every master keeps a closed project closed.
        pub has_level_8: bool,
    }

    /// A stopped container with files that the running containers of its service lack.
    pub struct KeptContainer {
        pub service: String,
        /// Its number, to which the service must be scaled to start it.
        pub replica: u32,
        pub host: String,
    }

    /// A persistent volume of the built-in scheduler.
    pub struct Volume {
        /// The name in the definition.
        pub name: String,
        /// The principal that defined its service.
        pub owner: Option<String>,
        pub role: String,
        /// The service that uses it, or that would take it up.
        pub service: String,
        pub index: Option<u32>,
        /// The UUID of its instance.
        pub instance: String,
        /// The agent that has it, or that had it last.
        pub agent_id: String,
        pub host: String,
        /// Unset if it is lost, or the principal may not view its role.
        pub persistence_id: Option<String>,
        /// In MB. Unset if it is lost.
        pub size: Option<f64>,
        pub state: VolumeState,
        /// Whether it belongs to no instance, and no definition mounts it.
        pub retained: bool,
        /// Whether it is a group volume. `service` is then the group.
        pub shared: bool,
        /// What a group volume stands for, from the definition that created it.
        pub origin: Option<String>,
        /// What a group volume is for. Unset if that was not recorded, as for a volume that was found on an agent.
        pub kind: Option<VolumeKind>,
        /// The newest generation that is known. Unset until its agent has reported one.
        pub generation: Option<u64>,
        /// The id of the kept copy that its destruction leaves. Unset if it leaves none.
        pub copy: Option<String>,
    }

    pub struct UndefinedWorkloads {
        pub workloads: Vec<Undefined>,
    }

    /// The tasks and volumes with one name that no definition covers.
    pub struct Undefined {
        pub id: String,
        pub kind: WorkloadKind,
        /// The ids of its running tasks.
        pub tasks: Vec<String>,
        /// The number of its retained volumes.
        pub volumes: usize,
    }
}
