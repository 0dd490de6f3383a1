//! Links for macOS on another system, without Apple's SDK.
//!
//! Zig's own Mach-O linker ignores the list of exported symbols, so a library would export all of
//! its Rust code. We therefore let zig's clang drive the LLD that comes with rustc.

use std::path::{Path, PathBuf};

use anyhow::Result;
use fs_err as fs;

use super::{CROSS_TOOLS, standard_library, zig_dir};
use crate::build::cache;
use crate::build::target::Target;
use crate::files;

/// Returns a program that cargo can use as the linker for `target`.
pub(super) fn linker(target: Target) -> Result<PathBuf> {
    let zig = zig_dir()?;
    let lld = standard_library::bundled_program("gcc-ld/ld64.lld")?;
    let key = format!("{} {:?}", lld.display(), CROSS_TOOLS);
    let entry = cache::get_or_create(&format!("linker-{target}"), &key, |dir| {
        // This file lists the symbols of libSystem. LLD rejects CPU variants that it lacks.
        let stub = fs::read_to_string(zig.join("lib/libc/darwin/libSystem.tbd"))?;
        fs::write(dir.join("libSystem.tbd"), stub.replace("arm64e.x1-", "arm64e-"))?;
        // rustc also names these libraries. libSystem contains the first two, and we call nothing
        // in the third.
        for name in ["libc.tbd", "libm.tbd", "libiconv.tbd"] {
            files::symlink(Path::new("libSystem.tbd"), &dir.join(name))?;
        }
        let words = [
            zig.join("zig").display().to_string(),
            "clang".to_owned(),
            format!("--target={target}"),
            "-fuse-ld=lld".to_owned(),
            format!("--ld-path={}", lld.display()),
            format!("-L{}", dir.display()),
        ];
        files::write_wrapper(&dir.join("clang"), &words)
    })?;
    Ok(entry.join("clang"))
}
