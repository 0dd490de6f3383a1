//! Provides what the tests in server/packaging/tests/machines need: a Debian system for their
//! guests, and Pinfold's packages.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::build::target::{Cpu, Target};
use crate::build::{cache, debian, workspace};
use crate::step;

/// The variable that names a directory with the Debian package and the wheel.
pub(super) const PACKAGES_VARIABLE: &str = "PINFOLD_PACKAGES";

/// The programs that the host needs, each with its Debian package.
const HOST_TOOLS: &[(&str, &str)] = &[
    ("dpkg-deb", "dpkg"),
    ("mke2fs", "e2fsprogs"),
    ("mmdebstrap", "mmdebstrap"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("unshare", "util-linux"),
];

const GUEST_RELEASE: &str = "trixie";
const GUEST_PACKAGES: &[&str] = &[
    "busybox-static",
    "ca-certificates",
    "containernetworking-plugins",
    "curl",
    "dbus",
    "docker-buildx",
    "docker-cli",
    "docker-compose",
    "docker.io",
    "etcd-server",
    "iproute2",
    "kmod",
    "libnss-systemd",
    "linux-image-cloud-amd64",
    "passwd",
    "python3-venv",
    "systemd-sysv",
    // The kernel's package requires a tool for initial RAM disks, and this is the smallest one.
    "tiny-initramfs",
    "udev",
];

/// The conda-forge packages of the guest that is a Kubernetes node.
pub(super) const NODE_PACKAGES: &[&str] =
    &["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "coredns=1.8.4"];

/// Fails if this machine cannot run the guests, and names the packages that it lacks.
pub(super) fn check_host() -> Result<()> {
    ensure!(
        cfg!(target_os = "linux") && Target::HOST.cpu == Cpu::X86_64,
        "the guests' disks can only be prepared on Linux x86-64"
    );
    ensure!(rustix::process::geteuid().is_root(), "only root can prepare the guests' disks");

    let missing = HOST_TOOLS.iter().filter(|(program, _)| !step::is_on_path(program));
    let packages: Vec<&str> = missing.map(|(_, package)| *package).collect();
    ensure!(packages.is_empty(), "programs are missing; run `apt install {}`", packages.join(" "));
    Ok(())
}

/// Returns the root directory of the guests' system, which is installed on first use.
pub(super) fn guest_root() -> Result<PathBuf> {
    let packages = GUEST_PACKAGES.join(",");
    let entry = cache::get_or_create("guest", &format!("{GUEST_RELEASE} {packages}"), |dir| {
        let mut install = Command::new("mmdebstrap");
        install.args(["--variant=apt", "--include", &packages, GUEST_RELEASE]);
        step::run(install.arg(dir.join("root")).arg(debian::mirror()?))
    })?;
    Ok(entry.join("root"))
}

/// Returns the directory in [`PACKAGES_VARIABLE`]. If that is not set, builds the packages.
pub(super) fn packages() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os(PACKAGES_VARIABLE) {
        return Ok(std::path::absolute(dir)?);
    }
    let mut x = Command::new(std::env::current_exe()?);
    step::run(x.args(["packages", "--no-trial", "debian", "python"]))?;
    Ok(workspace::target_dir()?.join("packages"))
}
