//! Checks that a native file can be loaded on every machine that its package claims to support.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use object::{Architecture, BinaryFormat};

use super::toolchain::{Artifact, GLIBC, MACOS, unwinder};
use crate::build::binary::Binary;
use crate::build::capi;
use crate::build::target::{Cpu, OperatingSystem, Target};

/// The libraries that are part of glibc, and the unwinder that it loads.
const GLIBC_LIBRARIES: &[&str] = &[
    "ld-linux-aarch64.so.1",
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libutil.so.1",
    unwinder::LIBRARY,
];

/// The libraries that are part of macOS and that Rust's standard library links to.
const MACOS_LIBRARIES: &[&str] =
    &["/usr/lib/libSystem.B.dylib", "/usr/lib/libcharset.1.dylib", "/usr/lib/libiconv.2.dylib"];

/// Checks the file at `path`, and prints what it requires.
pub(super) fn check(path: &Path, artifact: Artifact, target: Target) -> Result<()> {
    let binary = Binary::read(path)?;
    let name = path.file_name().unwrap_or_default().display();
    check_platform(&binary, artifact, target)
        .and_then(|()| check_interface(&binary, artifact, target))
        .with_context(|| format!("{name} is not fit for {target}"))?;
    let version = binary.minimum_version.map(|(major, minor)| format!(", needs {major}.{minor}"));
    let exports = binary.exports.len();
    let libraries = &binary.libraries;
    eprintln!("  {name}: {exports} exports, loads {libraries:?}{}", version.unwrap_or_default());
    Ok(())
}

fn check_platform(binary: &Binary, artifact: Artifact, target: Target) -> Result<()> {
    let is_macos = target.os == OperatingSystem::MacOs;
    let expected = (
        if is_macos { BinaryFormat::MachO } else { BinaryFormat::Elf },
        if target.cpu == Cpu::X86_64 { Architecture::X86_64 } else { Architecture::Aarch64 },
    );
    let found = (binary.format, binary.architecture);
    ensure!(found == expected, "it is {found:?}, expected {expected:?}");

    let (allowed, oldest): (&[&str], _) = match target.os {
        OperatingSystem::LinuxGnu => (GLIBC_LIBRARIES, Some(GLIBC)),
        OperatingSystem::LinuxMusl if artifact == Artifact::Program => (&[], None),
        OperatingSystem::LinuxMusl => (&["libc.so"], None),
        OperatingSystem::MacOs => (MACOS_LIBRARIES, Some(MACOS)),
    };
    for library in &binary.libraries {
        ensure!(allowed.contains(&library.as_str()), "it loads {library}; allowed: {allowed:?}");
    }
    // C++ exceptions unwind through the C library, and exiting threads through the Python module.
    let is_unwound = matches!(artifact, Artifact::SharedLibrary | Artifact::PythonModule(_));
    if is_unwound && target.os == OperatingSystem::LinuxGnu {
        let is_shared = binary.libraries.iter().any(|library| library == unwinder::LIBRARY);
        ensure!(is_shared, "it has its own unwinder; link it to {}", unwinder::LIBRARY);
    }
    let needed = binary.minimum_version;
    ensure!(
        needed.is_some() == oldest.is_some() && needed <= oldest,
        "it needs the system version {needed:?}, but the package promises {oldest:?}"
    );
    // The stripping of Rust 1.95 to 1.97 causes this (rust-lang/rust#157750).
    let offset = binary.string_table_offset;
    ensure!(
        offset.is_multiple_of(8),
        "its string table is at offset {offset}, but macOS 27 requires a multiple of 8; do not \
         strip the file"
    );
    let needs_signature = is_macos && target.cpu == Cpu::Aarch64;
    ensure!(binary.is_signed || !needs_signature, "it has no code signature, which macOS requires");
    Ok(())
}

fn check_interface(binary: &Binary, artifact: Artifact, target: Target) -> Result<()> {
    let require_export = |symbol: &str| {
        ensure!(binary.exports.contains(symbol), "it does not export {symbol}");
        Ok(())
    };
    match artifact {
        Artifact::Program => Ok(()),
        Artifact::NodeModule => require_export("napi_register_module_v1"),
        Artifact::PythonModule(_) => require_export("PyInit__native"),
        Artifact::SharedLibrary => {
            let directory = if target.os == OperatingSystem::MacOs { "@rpath/" } else { "" };
            let expected = directory.to_owned() + &capi::versioned_name(target, capi::ABI_VERSION);
            let name = binary.name.as_deref().unwrap_or_default();
            ensure!(name == expected, "its name is {name:?}, expected {expected:?}");
            let listed = capi::symbols()?;
            let different: Vec<_> = binary.exports.symmetric_difference(&listed).collect();
            ensure!(different.is_empty(), "it and pinfold.symbols disagree on {different:?}");
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: Target = Target { cpu: Cpu::Aarch64, os: OperatingSystem::MacOs };

    fn mac_library() -> Binary {
        Binary {
            format: BinaryFormat::MachO,
            architecture: Architecture::Aarch64,
            exports: capi::symbols().unwrap(),
            libraries: vec!["/usr/lib/libSystem.B.dylib".into()],
            name: Some("@rpath/libpinfold.0.dylib".into()),
            minimum_version: Some(MACOS),
            is_signed: true,
            string_table_offset: 4096,
        }
    }

    fn verdict(change: fn(&mut Binary)) -> String {
        let mut binary = mac_library();
        change(&mut binary);
        check_platform(&binary, Artifact::SharedLibrary, MAC)
            .and_then(|()| check_interface(&binary, Artifact::SharedLibrary, MAC))
            .map_or_else(|error| error.to_string(), |()| "ok".into())
    }

    #[test]
    fn each_flaw_of_a_library_is_reported() {
        assert_eq!(verdict(|_| {}), "ok");
        assert!(verdict(|binary| binary.architecture = Architecture::X86_64).contains("X86_64"));
        assert!(
            verdict(|binary| binary.libraries.push("/opt/libz.dylib".into())).contains("/opt/libz")
        );
        assert!(verdict(|binary| binary.minimum_version = Some((26, 0))).contains("(26, 0)"));
        assert!(verdict(|binary| binary.minimum_version = None).contains("None"));
        assert!(verdict(|binary| binary.is_signed = false).contains("signature"));
        assert!(verdict(|binary| binary.name = Some("/tmp/lib.dylib".into())).contains("/tmp/lib"));
        assert!(verdict(|binary| binary.exports.extend(["mi_free".into()])).contains("mi_free"));
    }

    #[test]
    fn c_library_for_glibc_must_load_the_system_unwinder() {
        let target = Target { os: OperatingSystem::LinuxGnu, ..MAC };
        let audit = |libraries: &[&str]| {
            let binary = Binary {
                format: BinaryFormat::Elf,
                libraries: libraries.iter().map(ToString::to_string).collect(),
                minimum_version: Some(GLIBC),
                ..mac_library()
            };
            check_platform(&binary, Artifact::SharedLibrary, target)
        };
        audit(&["libc.so.6", "libgcc_s.so.1"]).unwrap();
        assert!(audit(&["libc.so.6"]).unwrap_err().to_string().contains("its own unwinder"));
    }

    #[test]
    fn misaligned_string_table_in_a_file_is_rejected() {
        let audit = |string_table_offset: u32| {
            let header = [0xfeed_facf, 0x0100_0007, 3, 2, 2, 48, 0, 0];
            let build_version = [0x32, 24, 1, MACOS.0 << 16, 0, 0];
            let symbol_table = [2, 24, 80, 0, string_table_offset, 4];
            let words = [&header[..], &build_version, &symbol_table, &[0; 4]].concat();
            let bytes: Vec<u8> = words.into_iter().flat_map(u32::to_le_bytes).collect();
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            check(file.path(), Artifact::Program, Target { cpu: Cpu::X86_64, ..MAC })
        };
        audit(88).unwrap();
        let error = format!("{:#}", audit(84).unwrap_err());
        assert!(error.contains("string table is at offset 84"), "{error}");
    }

    /// Cargo strips by default, and every override of a profile restores that default.
    #[test]
    fn no_profile_strips() {
        let manifest = crate::build::workspace::root().join("Cargo.toml");
        let manifest = std::fs::read_to_string(manifest).unwrap();
        let tables: Vec<&str> = manifest.split("\n[profile.").skip(1).collect();
        assert!(!tables.is_empty());
        for table in tables {
            let parts = match table.split_once(".package]\n") {
                Some((_, rest)) => rest.lines().filter(|line| line.contains(" = ")).collect(),
                None => vec![table],
            };
            for part in parts {
                assert!(part.contains("strip = \"none\""), "add strip = \"none\" to {part}");
            }
        }
    }

    #[test]
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    fn program_that_loads_glibc_is_rejected_for_musl() {
        let musl = Target { os: OperatingSystem::LinuxMusl, ..Target::HOST };
        let error = check(&std::env::current_exe().unwrap(), Artifact::Program, musl).unwrap_err();
        assert!(format!("{error:#}").contains("it loads lib"), "{error:#}");
    }
}
