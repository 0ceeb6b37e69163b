//! The names of the flags of `docker run`.

macro_rules! flags {
    ($(is_local = $is_local:literal: { $($flag:ident $name:literal $($alias:literal)*,)* })*) => {
        /// The key of a parameter. Keys that the agent treats alike share a variant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Flag { $($($flag,)*)* }

        impl Flag {
            /// Looks up a key, which has no leading dashes.
            pub(crate) fn parse(key: &str) -> Option<Self> {
                match key { $($($name $(| $alias)* => Some(Self::$flag),)*)* _ => None }
            }

            /// Returns its first key.
            pub fn key(self) -> &'static str {
                match self { $($(Self::$flag => $name,)*)* }
            }

            /// Returns whether it is known to affect only the container, whatever its value. Changing the answer
            /// changes the confinement of existing services, which restarts them.
            pub(crate) fn is_local(self) -> bool {
                match self { $($(Self::$flag)|* => $is_local,)* }
            }
        }
    };
}

impl Flag {
    /// Returns the name of its key in a Compose file.
    pub fn compose_key(self) -> String {
        compose_key(Some(self), self.key())
    }
}

/// Compose spells most keys as the flag with underscores.
pub(crate) fn compose_key(flag: Option<Flag>, key: &str) -> String {
    let own = match flag {
        Some(Flag::AddHost) => "extra_hosts",
        Some(Flag::CpusetCpus) => "cpuset",
        Some(Flag::Device) => "devices",
        Some(Flag::DnsOption) => "dns_opt",
        Some(Flag::Interactive) => "stdin_open",
        Some(Flag::LogDriver) => "logging.driver",
        Some(Flag::LogOpt) => "logging.options",
        Some(Flag::MemorySwap) => "memswap_limit",
        Some(Flag::MemorySwappiness) => "mem_swappiness",
        Some(Flag::Sysctl) => "sysctls",
        Some(Flag::Ulimit) => "ulimits",
        Some(Flag::Volume) => "volumes",
        Some(Flag::Workdir) => "working_dir",
        _ => return key.replace(['-', '.'], "_"),
    };
    own.to_owned()
}

flags! {
    is_local = true: {
        AddHost "add-host", CapDrop "cap-drop", Cpus "cpus", Dns "dns", DnsOption "dns-option",
        DnsSearch "dns-search", Domainname "domainname", Entrypoint "entrypoint", GroupAdd "group-add",
        Hostname "hostname", Init "init", Interactive "interactive", Memory "memory", PidsLimit "pids-limit",
        Pull "pull", ReadOnly "read-only", SeedVolume "seed-volume", ShmSize "shm-size", StopSignal "stop-signal",
        StopTimeout "stop-timeout", Tmpfs "tmpfs", Tty "tty", User "user", Workdir "workdir",
        // Metadata, and settings that Mesos overrides.
        Metadata "label" "annotation" "expose" "health-cmd" "health-interval" "health-retries" "health-start-period"
            "health-timeout" "no-healthcheck" "rm",
    }
    is_local = false: {
        CapAdd "cap-add", Cgroupns "cgroupns", CpuPeriod "cpu-period", CpuQuota "cpu-quota", CpuShares "cpu-shares",
        CpusetCpus "cpuset-cpus", CpusetMems "cpuset-mems", Detach "detach", Device "device", DnsOpt "dns-opt",
        Env "env", EnvFile "env-file", Gpus "gpus", Ip "ip", Ipc "ipc", Isolation "isolation", LogDriver "log-driver",
        LogOpt "log-opt", MemoryReservation "memory-reservation", MemorySwap "memory-swap",
        MemorySwappiness "memory-swappiness", Mount "mount", Name "name", Network "network" "net",
        OomKillDisable "oom-kill-disable", OomScoreAdj "oom-score-adj", Pid "pid", Platform "platform",
        Privileged "privileged", Publish "publish", PublishAll "publish-all", Restart "restart", Runtime "runtime",
        SecurityOpt "security-opt", Sysctl "sysctl", Ulimit "ulimit", Userns "userns", Uts "uts", Volume "volume",
        VolumeDriver "volume-driver",
        // Settings of the Docker client, and those that current kernels discard.
        Discarded "attach" "blkio-weight" "detach-keys" "disable-content-trust" "health-start-interval"
            "kernel-memory" "sig-proxy",
        Unsupported "blkio-weight-device" "cgroup-parent" "cidfile" "cpu-count" "cpu-percent" "cpu-rt-period"
            "cpu-rt-runtime" "cpuset" "device-cgroup-rule" "device-read-bps" "device-read-iops" "device-write-bps"
            "device-write-iops" "io-maxbandwidth" "io-maxiops" "ip6" "label-file" "link" "link-local-ip" "lxc-conf"
            "mac-address" "net-alias" "network-alias" "quiet" "storage-opt" "use-api-socket" "volumes-from",
    }
}
