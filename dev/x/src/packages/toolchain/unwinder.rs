//! Lets the libraries for glibc use the system's unwinder, as they do in a source build.
//!
//! Zig links a copy of LLVM's unwinder instead of `libgcc_s`. C++ exceptions and `pthread_exit` use
//! `libgcc_s`, whose state that copy misreads, so the process crashes when they reach a Rust frame.

use std::path::PathBuf;

use anyhow::Result;
use fs_err as fs;

use super::c_compiler;
use crate::build::cache;
use crate::build::target::Target;
use crate::step;

/// The soname of the system's unwinder.
pub(in crate::packages) const LIBRARY: &str = "libgcc_s.so.1";

/// The variable from which the build scripts of the C library and the Python module read [`stub`].
pub(super) const VARIABLE: &str = "PINFOLD_UNWINDER";

/// The functions that Rust's standard library and the C library call, without their prefix.
const FUNCTIONS: &[&str] = &[
    "Backtrace",
    "DeleteException",
    "FindEnclosingFunction",
    "GetCFA",
    "GetDataRelBase",
    "GetIP",
    "GetIPInfo",
    "GetLanguageSpecificData",
    "GetRegionStart",
    "GetTextRelBase",
    "RaiseException",
    "Resume",
    "SetGR",
    "SetIP",
];

/// Returns a shared library that stands in for [`LIBRARY`] when linking for `target`.
pub(super) fn stub(target: Target) -> Result<PathBuf> {
    let define = |name| format!("void _Unwind_{name}(void) {{}}\n");
    let source: String = FUNCTIONS.iter().map(define).collect();
    let entry = cache::get_or_create(&format!("unwinder-{target}"), &source, |dir| {
        fs::write(dir.join("stub.c"), &source)?;
        let mut compiler = c_compiler(target)?;
        compiler.current_dir(dir).args(["-shared", "-fPIC", "-nostdlib", "stub.c", "-o", LIBRARY]);
        step::run(compiler.arg(format!("-Wl,-soname,{LIBRARY}")))
    })?;
    Ok(entry.join(LIBRARY))
}
