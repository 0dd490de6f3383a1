//! The entry point of the `pinfold` executable.

use std::process::ExitCode;

use mimalloc::MiMalloc;
use pinfold_system::LimitAwareAllocator;

// The server makes many small allocations on several threads, with varied sizes and lifetimes. With
// the C library's allocator, allocation took a fifth of the CPU time of each write request.
#[global_allocator]
static ALLOCATOR: LimitAwareAllocator<MiMalloc> = LimitAwareAllocator::new(MiMalloc);

fn main() -> ExitCode {
    pinfold_cli::main()
}
