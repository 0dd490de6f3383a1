//! The platforms that have prebuilt packages, and their names in each ecosystem.

use std::fmt;

/// A CPU architecture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cpu {
    /// 64-bit Intel and AMD processors.
    X86_64,
    /// 64-bit ARM processors.
    Aarch64,
}

/// An operating system together with its C library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatingSystem {
    /// Linux with glibc.
    LinuxGnu,
    /// Linux with musl, such as Alpine.
    LinuxMusl,
    /// macOS.
    MacOs,
}

/// A platform that has prebuilt packages. It is displayed as Rust's target triple.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// The CPU architecture.
    pub cpu: Cpu,
    /// The operating system and its C library.
    pub os: OperatingSystem,
}

impl Target {
    /// Every platform that has prebuilt packages.
    pub const ALL: [Target; 6] = [
        Target { cpu: Cpu::X86_64, os: OperatingSystem::LinuxGnu },
        Target { cpu: Cpu::Aarch64, os: OperatingSystem::LinuxGnu },
        Target { cpu: Cpu::X86_64, os: OperatingSystem::LinuxMusl },
        Target { cpu: Cpu::Aarch64, os: OperatingSystem::LinuxMusl },
        Target { cpu: Cpu::X86_64, os: OperatingSystem::MacOs },
        Target { cpu: Cpu::Aarch64, os: OperatingSystem::MacOs },
    ];

    /// The platform of this machine.
    pub const HOST: Target = Target {
        cpu: if cfg!(target_arch = "aarch64") { Cpu::Aarch64 } else { Cpu::X86_64 },
        os: if cfg!(target_os = "macos") {
            OperatingSystem::MacOs
        } else if cfg!(target_env = "musl") {
            OperatingSystem::LinuxMusl
        } else {
            OperatingSystem::LinuxGnu
        },
    };

    /// Returns Rust's name for the CPU architecture.
    pub fn arch(self) -> &'static str {
        match self.cpu {
            Cpu::X86_64 => "x86_64",
            Cpu::Aarch64 => "aarch64",
        }
    }

    /// Returns Rust's target triple, such as `aarch64-unknown-linux-musl`.
    pub fn triple(self) -> String {
        let system = match self.os {
            OperatingSystem::LinuxGnu => "unknown-linux-gnu",
            OperatingSystem::LinuxMusl => "unknown-linux-musl",
            OperatingSystem::MacOs => "apple-darwin",
        };
        format!("{}-{system}", self.arch())
    }

    /// Returns the value of `os` in package.json, which is also `process.platform`.
    pub fn npm_os(self) -> &'static str {
        if self.os == OperatingSystem::MacOs { "darwin" } else { "linux" }
    }

    /// Returns the value of `cpu` in package.json, which is also `process.arch`.
    pub fn npm_cpu(self) -> &'static str {
        match self.cpu {
            Cpu::X86_64 => "x64",
            Cpu::Aarch64 => "arm64",
        }
    }

    /// Returns the value of `libc` in package.json. Only Linux packages have that field.
    pub fn npm_libc(self) -> Option<&'static str> {
        match self.os {
            OperatingSystem::LinuxGnu => Some("glibc"),
            OperatingSystem::LinuxMusl => Some("musl"),
            OperatingSystem::MacOs => None,
        }
    }

    /// Returns napi's name for the platform, such as `linux-x64-gnu` or `darwin-arm64`.
    pub fn napi_suffix(self) -> String {
        let abi = match self.os {
            OperatingSystem::LinuxGnu => "-gnu",
            OperatingSystem::LinuxMusl => "-musl",
            OperatingSystem::MacOs => "",
        };
        format!("{}-{}{abi}", self.npm_os(), self.npm_cpu())
    }

    /// Returns the file extension of shared libraries, without the dot.
    pub fn library_extension(self) -> &'static str {
        if self.os == OperatingSystem::MacOs { "dylib" } else { "so" }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&self.triple())
    }
}
