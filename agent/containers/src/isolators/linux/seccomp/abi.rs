//! System call numbers per ABI, and the dispatch between the ABIs of an x86-64 kernel.

use seccompiler::{BpfProgram, SeccompCmpArgLen, sock_filter};
use syscalls::Sysno;

/// The i386 system calls in the order of their numbers; `-` is an unassigned number.
const I386_CALLS: &str = include_str!("i386.txt");
/// From this number on, all architectures number their calls alike.
const FIRST_UNIFIED: i64 = 424;
const AUDIT_ARCH_I386: u32 = 0x4000_0003;
const X32_BIT: u32 = 0x4000_0000;
/// The instructions with which `seccompiler` kills processes of other architectures.
const ARCH_CHECK_LENGTH: usize = 3;
/// The number of ranges that one comparison skips. It is about the square root of the number in Docker's profile.
const GROUP_LENGTH: usize = 6;

#[derive(Debug, Clone, Copy)]
pub(super) enum Abi {
    Native,
    I386,
}

impl Abi {
    /// Returns the number of a call, given the kernel's name for it.
    pub(super) fn number(self, name: &str) -> Option<i64> {
        // On aarch64, the `syscalls` crate calls `newfstatat` `fstatat`.
        let alias = if name == "newfstatat" { "fstatat" } else { name };
        let native =
            name.parse::<Sysno>().or_else(|()| alias.parse()).ok().map(|call| i64::from(call.id()));
        match self {
            Self::Native => native,
            Self::I386 => {
                let listed =
                    (0..).zip(I386_CALLS.split_ascii_whitespace()).find(|(_, it)| *it == name);
                listed.map(|(number, _)| number).or(native.filter(|it| *it >= FIRST_UNIFIED))
            }
        }
    }

    pub(super) fn argument_length(self) -> SeccompCmpArgLen {
        match self {
            Self::Native => SeccompCmpArgLen::Qword,
            Self::I386 => SeccompCmpArgLen::Dword,
        }
    }
}

/// Makes a program return `action` for these ascending call numbers. It compares whole ranges, and groups of them first,
/// because the kernel runs a new filter once for every call, which takes 2 ms with a comparison for each of Docker's.
pub(super) fn with_ranges(mut program: BpfProgram, numbers: &[u32], action: u32) -> BpfProgram {
    use libc::{BPF_ABS, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_RET};
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    let rest = program.split_off(ARCH_CHECK_LENGTH);
    program.push(instruction(BPF_LD | BPF_ABS, 0, 0, 0));
    let skip_outside = |first: u32, last: u32, length: u8| {
        [
            instruction(BPF_JMP | BPF_JGE, first, 0, length + 1),
            instruction(BPF_JMP | BPF_JGT, last, length, 0),
        ]
    };
    let ranges = numbers.chunk_by(|lower, higher| lower + 1 == *higher);
    let ranges: Vec<(u32, u32)> = ranges.map(|range| (range[0], range[range.len() - 1])).collect();
    for group in ranges.chunks(GROUP_LENGTH) {
        if group.len() > 1 {
            program.extend(skip_outside(
                group[0].0,
                group[group.len() - 1].1,
                3 * group.len() as u8,
            ));
        }
        for (first, last) in group {
            program.extend(skip_outside(*first, *last, 1));
            program.push(instruction(BPF_RET, action, 0, 0));
        }
    }
    program.extend(rest);
    program
}

/// Joins the programs for both ABIs. Calls of the x32 ABI fail with `ENOSYS`, because their numbers match no rule.
pub(super) fn dispatch(native: BpfProgram, i386: Option<BpfProgram>) -> BpfProgram {
    use libc::{BPF_ABS, BPF_JA, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET};
    let instruction = |code: u32, k, jf| sock_filter { code: code as u16, jt: 0, jf, k };
    let mut program = vec![
        instruction(BPF_LD | BPF_ABS, 0, 0),
        instruction(BPF_JMP | BPF_JGE, X32_BIT, 1),
        instruction(BPF_RET, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32, 0),
    ];
    if i386.is_some() {
        program.extend([
            instruction(BPF_LD | BPF_ABS, 4, 0),
            instruction(BPF_JMP | BPF_JEQ, AUDIT_ARCH_I386, 1),
            instruction(BPF_JMP | BPF_JA, native.len() as u32, 0),
        ]);
    }
    program.extend(native);
    program.extend(i386.into_iter().flatten().skip(ARCH_CHECK_LENGTH));
    program
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_match_exactly_their_calls() {
        for end in 0..100 {
            check(
                &(0..end).filter(|number| number % 3 != 0 && number % 7 != 0).collect::<Vec<_>>(),
            );
        }
        check(&[0, 1, 2, 4, 7, 8]);
    }

    fn check(numbers: &[u32]) {
        let miss = sock_filter { code: libc::BPF_RET as u16, jt: 0, jf: 0, k: 0 };
        let program = with_ranges(vec![miss; ARCH_CHECK_LENGTH + 1], numbers, 1);
        for number in 0..110_u32 {
            let mut position = ARCH_CHECK_LENGTH + 1;
            while u32::from(program[position].code) != libc::BPF_RET {
                let jump = &program[position];
                let is_strict = u32::from(jump.code) == (libc::BPF_JMP | libc::BPF_JGT);
                let is_taken = number >= jump.k + u32::from(is_strict);
                position += 1 + usize::from(if is_taken { jump.jt } else { jump.jf });
            }
            assert_eq!(program[position].k == 1, numbers.contains(&number), "{number}");
        }
    }

    #[test]
    fn calls_have_the_kernels_names() {
        assert_eq!(Abi::Native.number("newfstatat"), Some(libc::SYS_newfstatat));
        let numbers =
            ["exit", "unshare", "clone3", "newfstatat"].map(|name| Abi::I386.number(name));
        assert_eq!(numbers, [Some(1), Some(310), Some(435), None]);
    }
}
