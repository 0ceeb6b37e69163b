//! mimalloc behind a cache of each thread's freed blocks.
//!
//! mimalloc reuses a freed block only when its page has no other, and by then the block has left the CPU's cache. A master
//! also frees most blocks in another thread than their owner. Reusing the latest block first avoids both costs.
#![allow(unsafe_code)]

mod cache;

use std::alloc::{GlobalAlloc, Layout};

pub use cache::{enable_caches, expire_caches};
use mimalloc::MiMalloc;

use crate::cache::Class;

/// The global allocator. It caches nothing before [`enable_caches`].
#[derive(Debug)]
pub struct Heap;

// SAFETY: a block with a class is always allocated and freed with the layout of that class, which fits all of its layouts.
// A cache has only freed blocks, and returns each once. Everything else is forwarded.
// The binaries are optimized less than this crate, so they must not inline it.
unsafe impl GlobalAlloc for Heap {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe {
            let Some(class) = Class::of(layout) else { return MiMalloc.alloc(layout) };
            cache::take(class).unwrap_or_else(|| MiMalloc.alloc(class.layout()))
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe { MiMalloc.alloc_zeroed(Class::of(layout).map_or(layout, Class::layout)) }
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see above. The caller guarantees that `size` is valid for the alignment. Both blocks have at least the
        // copied bytes, and do not overlap.
        unsafe {
            let wanted = Layout::from_size_align_unchecked(size, layout.align());
            match (Class::of(layout), Class::of(wanted)) {
                (None, None) => MiMalloc.realloc(old, layout, size),
                (before, after) if before == after => old,
                _ => {
                    let new = self.alloc(wanted);
                    if !new.is_null() {
                        new.copy_from_nonoverlapping(old, layout.size().min(size));
                        self.dealloc(old, layout);
                    }
                    new
                }
            }
        }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe {
            match Class::of(layout) {
                Some(class) => cache::put(class, block),
                None => MiMalloc.dealloc(block, layout),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Heap = Heap;

    #[test]
    fn blocks_keep_their_content_across_sizes_and_threads() {
        enable_caches();
        let mut blocks: Vec<Vec<u8>> = vec![Vec::new(); 1500];
        for round in 0..20 {
            let resize = move || {
                for (index, block) in blocks.iter_mut().enumerate() {
                    let size = (index * 7 + round * round * 5) % 1300;
                    assert_eq!(*block, vec![index as u8; block.len()]);
                    block.resize(size, index as u8);
                    block.shrink_to_fit();
                    assert!(vec![0_u8; size].iter().all(|it| *it == 0));
                    let wide = vec![1_u128; size % 70];
                    assert!(std::hint::black_box(wide.as_ptr()).is_aligned());
                }
                blocks
            };
            blocks = std::thread::spawn(resize).join().expect("intact blocks");
        }
    }
}
