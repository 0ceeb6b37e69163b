//! The serialized form of compiled seccomp filters.

use seccompiler::{BpfProgram, sock_filter};
use serde::{Deserialize, Serialize};

/// A BPF program with one number per instruction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter(Vec<u64>);

impl Filter {
    pub fn new(program: BpfProgram) -> Self {
        let pack = |it: sock_filter| {
            u64::from(it.code) << 48
                | u64::from(it.jt) << 40
                | u64::from(it.jf) << 32
                | u64::from(it.k)
        };
        Self(program.into_iter().map(pack).collect())
    }

    /// Installs the filter for this process and its children, and sets `no_new_privs`.
    pub fn apply(&self) -> Result<(), seccompiler::Error> {
        seccompiler::apply_filter(&self.program())
    }

    /// Installs the filter but leaves setuid programs and file capabilities working. Requires `CAP_SYS_ADMIN`.
    pub(crate) fn apply_privileged(&self) -> std::io::Result<()> {
        let convert = |sock_filter { code, jt, jf, k }| libc::sock_filter { code, jt, jf, k };
        agent_sys::kernel::install_seccomp_filter(
            &self.program().into_iter().map(convert).collect::<Vec<_>>(),
        )
    }

    fn program(&self) -> BpfProgram {
        let unpack = |packed: &u64| sock_filter {
            code: (packed >> 48) as u16,
            jt: (packed >> 40) as u8,
            jf: (packed >> 32) as u8,
            k: *packed as u32,
        };
        self.0.iter().map(unpack).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_round_trip() {
        let program = vec![
            sock_filter { code: 0xffff, jt: 1, jf: 2, k: 0xdead_beef },
            sock_filter { code: 6, jt: 0xff, jf: 0, k: 0 },
        ];
        assert_eq!(Filter::new(program.clone()).program(), program);
    }
}
