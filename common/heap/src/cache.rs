//! Keeps a bounded stack of freed blocks per thread and size. Nothing here allocates through the global allocator.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;

/// The distance between classes, and the alignment of their blocks.
const STEP: usize = 16;
const CLASSES: usize = 64;
/// The number of bytes that a thread keeps per class.
const CLASS_BYTES_MAX: usize = 256 << 10;

/// A thread empties its cache when it finds this changed. Caches are off while it is 0.
static EPOCH: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// Has no destructor, so it is always accessible.
    static CACHE: Cache = const {
        Cache { epoch: Cell::new(0), stacks: [const { Stack::closed() }; CLASSES] }
    };
    static EXIT: FlushAtExit = const { FlushAtExit };
}

/// Lets all threads keep freed blocks.
pub fn enable_caches() {
    EPOCH.fetch_max(1, Relaxed);
}

/// Empties this thread's cache, and that of any other when it next frees a block. A cached block keeps its page resident.
pub fn expire_caches() {
    if EPOCH.load(Relaxed) > 0 {
        EPOCH.fetch_add(1, Relaxed);
        CACHE.with(Cache::renew);
    }
}

/// A size of cached blocks. It is below [`CLASSES`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Class(usize);

impl Class {
    #[inline]
    pub(crate) fn of(layout: Layout) -> Option<Self> {
        let index = layout.size().wrapping_sub(1) / STEP;
        (index < CLASSES && layout.align() <= STEP).then_some(Self(index))
    }

    #[inline]
    pub(crate) fn layout(self) -> Layout {
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked((self.0 + 1) * STEP, STEP) }
    }
}

/// Freed blocks, each of which starts with the address of the next.
struct Stack {
    top: Cell<*mut u8>,
    /// The number of further blocks that it takes.
    capacity: Cell<usize>,
}

impl Stack {
    const fn closed() -> Self {
        Self { top: Cell::new(std::ptr::null_mut()), capacity: Cell::new(0) }
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = Some(self.top.get()).filter(|it| !it.is_null())?;
        // SAFETY: `put` has written the address, and nothing else has used the block since.
        self.top.set(unsafe { block.cast::<*mut u8>().read_unaligned() });
        // SAFETY: a prefetch cannot fault, whatever its address.
        #[cfg(target_arch = "x86_64")]
        unsafe {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            _mm_prefetch::<_MM_HINT_T0>(self.top.get().cast());
        }
        self.capacity.set(self.capacity.get() + 1);
        Some(block)
    }
}

struct Cache {
    epoch: Cell<usize>,
    stacks: [Stack; CLASSES],
}

impl Cache {
    #[cold]
    fn renew(&self) {
        // This comes first, because registering a destructor may free a block.
        self.epoch.set(EPOCH.load(Relaxed));
        self.flush(EXIT.try_with(|_| CLASS_BYTES_MAX).unwrap_or(0));
    }

    /// Frees all blocks, and sets the capacity of each class.
    fn flush(&self, bytes: usize) {
        for (index, stack) in self.stacks.iter().enumerate() {
            let layout = Class(index).layout();
            while let Some(block) = stack.pop() {
                // SAFETY: `put` has this requirement.
                unsafe { MiMalloc.dealloc(block, layout) };
            }
            stack.capacity.set(bytes / layout.size());
        }
    }
}

struct FlushAtExit;

impl Drop for FlushAtExit {
    fn drop(&mut self) {
        CACHE.with(|cache| cache.flush(0));
    }
}

/// Removes the block of a class that this thread has freed last.
#[inline]
pub(crate) fn take(class: Class) -> Option<*mut u8> {
    CACHE.with(|cache| cache.stacks[class.0].pop())
}

/// Keeps a block, or frees it if the cache is full.
///
/// # Safety
///
/// mimalloc must have allocated it with the layout of `class`, and nothing may use it any more.
#[inline]
pub(crate) unsafe fn put(class: Class, block: *mut u8) {
    // SAFETY: the cache lives as long as this thread, and the reference does not leave this call.
    let cache = unsafe { &*CACHE.with(std::ptr::from_ref) };
    if cache.epoch.get() != EPOCH.load(Relaxed) {
        cache.renew();
    }
    let stack = &cache.stacks[class.0];
    // SAFETY: see above. Every class is larger than an address.
    unsafe {
        let Some(capacity) = stack.capacity.get().checked_sub(1) else {
            return MiMalloc.dealloc(block, class.layout());
        };
        stack.capacity.set(capacity);
        block.cast::<*mut u8>().write_unaligned(stack.top.replace(block));
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    const SIZE: usize = CLASSES * STEP;

    fn free(count: usize) {
        drop(black_box(vec![vec![1_u8; SIZE]; count]));
    }

    /// Counts the cached blocks by leaking them.
    fn cached() -> usize {
        std::iter::from_fn(|| take(Class(CLASSES - 1))).count()
    }

    #[test]
    fn a_cache_is_bounded_and_expires() {
        enable_caches();
        free(1000);
        assert_eq!(cached(), CLASS_BYTES_MAX / SIZE);
        free(10);
        std::thread::spawn(expire_caches).join().expect("expired");
        free(1);
        assert_eq!(cached(), 1);
        free(10);
        drop(FlushAtExit);
        free(10);
        assert_eq!(cached(), 0);
    }
}
