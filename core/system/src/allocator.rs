//! A global allocator that stays within a tight resource limit.

#![allow(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::LazyLock;

/// The resource limit from which the unused mappings of a fast allocator do not matter, in bytes.
const AMPLE_BYTES: u64 = 4 << 30;

/// Decided at the first allocation, without allocating.
static USES_SYSTEM: LazyLock<bool> = LazyLock::new(|| {
    let is_tight = crate::mapping_limit().is_some_and(|limit| limit < AMPLE_BYTES);
    // By default, glibc reserves 64 MiB of address space for each thread.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if is_tight {
        // SAFETY: The call has no preconditions, and only affects later allocations.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
    is_tight
});

/// Uses the allocator `A`, unless the process has a low limit on its data or address space. In that
/// case it uses the C library's allocator.
///
/// These limits count the memory that a process has mapped, whether or not it is in use. A fast
/// allocator maps large regions for each thread, and can reach the limit with half of them unused.
#[derive(Debug)]
pub struct LimitAwareAllocator<A>(A);

impl<A> LimitAwareAllocator<A> {
    /// Wraps the allocator that is used if there is no low limit.
    pub const fn new(fast: A) -> Self {
        LimitAwareAllocator(fast)
    }
}

// SAFETY: Every call is forwarded unchanged, and always to the same allocator.
unsafe impl<A: GlobalAlloc> GlobalAlloc for LimitAwareAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller upholds the contract of this method.
        unsafe { if *USES_SYSTEM { System.alloc(layout) } else { self.0.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller upholds the contract of this method.
        unsafe {
            if *USES_SYSTEM { System.alloc_zeroed(layout) } else { self.0.alloc_zeroed(layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller upholds the contract, and the same allocator has returned `block`.
        unsafe {
            if *USES_SYSTEM {
                System.realloc(block, layout, size)
            } else {
                self.0.realloc(block, layout, size)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller upholds the contract, and the same allocator has returned `block`.
        unsafe {
            if *USES_SYSTEM { System.dealloc(block, layout) } else { self.0.dealloc(block, layout) }
        }
    }
}
