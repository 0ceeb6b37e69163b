//! The stack of a process that only prepares an `exec`.

#![allow(unsafe_code)]

use std::io;

const STACK_BYTES: usize = 256 << 10;
/// The inaccessible range below the stack: one page of the largest size. The process shares its parent's memory, which an
/// overflow would otherwise overwrite.
const GUARD_BYTES: usize = 64 << 10;
const MAPPED_BYTES: usize = GUARD_BYTES + STACK_BYTES;

/// An anonymous mapping. From the second use on, the C library would serve this size from its heap, where all of it
/// stays resident.
pub(crate) struct Stack(*mut libc::c_void);

impl Stack {
    pub(crate) fn map() -> io::Result<Self> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_STACK;
        // SAFETY: the kernel chooses an unused address, so no existing memory changes.
        let stack = match unsafe {
            libc::mmap(std::ptr::null_mut(), MAPPED_BYTES, protection, flags, -1, 0)
        } {
            libc::MAP_FAILED => return Err(io::Error::last_os_error()),
            start => Self(start),
        };
        // SAFETY: the range is the start of the new mapping, to which no reference exists.
        if unsafe { libc::mprotect(stack.0, GUARD_BYTES, libc::PROT_NONE) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(stack)
    }

    pub(crate) fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the mapping has this length after its guard, is zeroed, and is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.0.byte_add(GUARD_BYTES).cast(), STACK_BYTES) }
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        // SAFETY: this value owns the mapping, and no borrow of it remains.
        unsafe { libc::munmap(self.0, MAPPED_BYTES) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the permissions that the kernel reports for an address.
    fn permissions(address: usize) -> Option<String> {
        let maps = std::fs::read_to_string("/proc/self/maps").expect("read");
        maps.lines().find_map(|line| {
            let mut fields = line.splitn(3, ['-', ' ']);
            let mut bound = || usize::from_str_radix(fields.next()?, 16).ok();
            (bound()?..bound()?).contains(&address).then_some(fields.next()?[..4].to_owned())
        })
    }

    #[test]
    fn the_memory_below_the_stack_is_inaccessible() {
        let mut stack = Stack::map().expect("mapped");
        stack.bytes().fill(1);
        let lowest = stack.bytes().as_ptr().addr();
        assert_eq!(permissions(lowest).as_deref(), Some("rw-p"));
        for address in [lowest - 1, lowest - GUARD_BYTES] {
            assert_eq!(permissions(address).as_deref(), Some("---p"));
        }
    }
}
