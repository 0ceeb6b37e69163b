//! A global allocator wrapper that uses the system allocator in shim processes, and wipes what they free.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::CStr;

/// The environment variable that marks the fork server and its shims.
pub(crate) const IS_SHIM: &CStr = c"MESOLITH_IS_SHIM";

/// Uses the system allocator in shims, and `A` in all other processes.
///
/// A multithreaded allocator such as mimalloc has a page per size class. A newly forked shim would copy about thirty of
/// them, which would be most of its memory. A shim also wipes what it frees, so that it holds no variable of an earlier
/// container while it runs the next.
#[derive(Debug)]
pub struct ExceptInShims<A>(pub A);

/// Returns whether this process is a shim. The result is constant from before `main`, and it does not allocate.
#[inline]
fn is_shim() -> bool {
    // A binary that is optimized for size would call a function for each atomic load.
    static mut IS: Option<bool> = None;
    // SAFETY: the name ends with NUL, and the value is not read. Starting a thread allocates, so at the first allocation,
    // the only one that writes `IS`, no other thread could read it or change the environment.
    unsafe {
        if let Some(is) = IS {
            return is;
        }
        let is = !libc::getenv(IS_SHIM.as_ptr()).is_null();
        IS = Some(is);
        is
    }
}

// SAFETY: all calls of a process are forwarded to the same allocator.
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
        // SAFETY: see above. The caller guarantees that `size` is valid for the alignment. Both blocks have at least the
        // copied bytes, and do not overlap.
        unsafe {
            if !is_shim() {
                return self.0.realloc(old, layout, size);
            }
            let new = System.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !new.is_null() {
                new.copy_from_nonoverlapping(old, layout.size().min(size));
                self.dealloc(old, layout);
            }
            new
        }
    }

    #[inline]
    unsafe fn dealloc(&self, old: *mut u8, layout: Layout) {
        // SAFETY: see above. The block has `layout.size()` bytes, and nothing else uses it.
        unsafe {
            if is_shim() {
                libc::explicit_bzero(old.cast(), layout.size());
                System.dealloc(old, layout);
            } else {
                self.0.dealloc(old, layout);
            }
        }
    }
}
