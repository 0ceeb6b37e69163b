//! The stack of a process that only prepares an `exec`.

#![allow(unsafe_code)]

use std::io;

const STACK_BYTES: usize = 256 << 10;

/// An anonymous mapping. From the second use on, the C library would serve this size from its heap, where all of it
/// stays resident.
pub(crate) struct Stack(*mut libc::c_void);

impl Stack {
    pub(crate) fn map() -> io::Result<Self> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_STACK;
        // SAFETY: the kernel chooses an unused address, so no existing memory changes.
        match unsafe { libc::mmap(std::ptr::null_mut(), STACK_BYTES, protection, flags, -1, 0) } {
            libc::MAP_FAILED => Err(io::Error::last_os_error()),
            start => Ok(Self(start)),
        }
    }

    pub(crate) fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the mapping has this length, is zeroed, and is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.0.cast(), STACK_BYTES) }
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        // SAFETY: this value owns the mapping, and no borrow of it remains.
        unsafe { libc::munmap(self.0, STACK_BYTES) };
    }
}
