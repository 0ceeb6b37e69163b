//! A global allocator wrapper that uses the system allocator in shim processes.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::CStr;
use std::sync::LazyLock;

/// What the process has in its environment from which shims are forked.
pub(crate) const IS_SHIM: &CStr = c"MESOLITH_IS_SHIM";

/// The system's allocator in shims, and `A` in all other processes.
///
/// One that is made for many threads, such as mimalloc, has a page for each size. A shim that has just been forked would
/// have to copy some thirty of them, which is most of its memory.
#[derive(Debug)]
pub struct ExceptInShims<A>(pub A);

/// The same for all of a process's life, from before `main`. It allocates nothing.
#[inline]
fn is_shim() -> bool {
    // SAFETY: the name ends with NUL, and what it stands for is not read. At the first allocation there is no other thread
    // that could change the environment.
    static IS: LazyLock<bool> =
        LazyLock::new(|| !unsafe { libc::getenv(IS_SHIM.as_ptr()) }.is_null());
    *IS
}

// SAFETY: all calls of a process go to the same allocator, as they came.
unsafe impl<A: GlobalAlloc> GlobalAlloc for ExceptInShims<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe { if is_shim() { System.alloc(layout) } else { self.0.alloc(layout) } }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe { if is_shim() { System.alloc_zeroed(layout) } else { self.0.alloc_zeroed(layout) } }
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see above.
        unsafe {
            if is_shim() {
                System.realloc(old, layout, size)
            } else {
                self.0.realloc(old, layout, size)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, old: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe { if is_shim() { System.dealloc(old, layout) } else { self.0.dealloc(old, layout) } }
    }
}
