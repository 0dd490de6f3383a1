"""Builds stand-ins for the Dockerfiles' base images, because the guests reach no registry."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from zipfile import ZipFile

from containers import PACKAGING, run
from packages import Packages

COMPILER = Path(__file__).with_name("files") / "compiler.sh"
BUILD_TOOLS = [
    *("usr/bin/apt-get", "usr/bin/cargo", "usr/bin/python3", "usr/bin/rustup"),
    *("opt/build/bin/pip", "opt/zig/bin/pip"),
]
CERTIFICATES = "etc/ssl/certs/ca-certificates.crt"
PYTHON = "python3.13"
UNPACKED = "root/unpacked"
PROGRAM = f"{UNPACKED}/usr/bin/pinfold"
UNPACKED_WHEEL = "root/unpacked-wheel"
BASE_PACKAGES = ["libc6", "libgcc-s1"]
"""The packages whose libraries the wheel may load. The real image has them, as apt needs them."""


def names() -> dict[str, str]:
    """Returns the full names of the base images, by repository: `rust` and `python`."""
    text = (PACKAGING / "worker/Dockerfile").read_text()
    return {found[2]: found[1] for found in re.finditer(r"^FROM ((\w+):\S+)", text, re.MULTILINE)}


def build(system: Path, packages: Packages, scratch: Path) -> None:
    """Writes rust.tar and python.tar to /root of the guests' `system`, from that system's files."""
    run("dpkg-deb", "--extract", packages.debian, system / UNPACKED)
    with ZipFile(packages.wheel) as wheel:
        wheel.extractall(system / UNPACKED_WHEEL)

    rust, python = scratch / "rust", scratch / "python"
    fill_rust(rust, system, packages.wheel)
    fill_python(python, system)

    for image in (rust, python):
        archive = system / f"root/{image.name}.tar"
        run("tar", "--create", "--file", archive, "--directory", image, ".")


def add_basics(image: Path, system: Path) -> None:
    """Adds a shell, the standard accounts, and the libraries that the package's program loads."""
    copy_files(image, system, ["bin/sh", CERTIFICATES])
    copy_files(image, system, libraries(system, ["bin/sh", PROGRAM]))
    shutil.copy(system / "usr/share/base-passwd/passwd.master", image / "etc/passwd")
    run("install", "-d", "-m", "1777", image / "tmp")


def fill_rust(image: Path, system: Path, wheel: Path) -> None:
    """Adds tools that deliver the packages' program and wheel instead of compiling them."""
    add_basics(image, system)
    utilities = ["usr/bin/install", "usr/bin/rm"]
    copy_files(image, system, utilities + libraries(system, utilities))
    for tool in BUILD_TOOLS:
        run("install", "-D", COMPILER, image / tool)

    run("install", "-D", "-t", image / "prebuilt", system / PROGRAM, wheel)
    # The real stage builds a static program. The package's program needs glibc in the final image.
    copy_files(image / "image", system, libraries(system, [PROGRAM]))


def fill_python(image: Path, system: Path) -> None:
    """Adds Debian's Python, with pip in /usr/local, and the libraries that the wheel loads."""
    add_basics(image, system)
    copy_files(image, system, wheel_libraries(system))
    for directory in (f"usr/lib/{PYTHON}", "usr/share/python-wheels"):
        shutil.copytree(system / directory, image / directory, symlinks=True)

    interpreter = f"usr/bin/{PYTHON}"
    modules = system.glob(f"usr/lib/{PYTHON}/lib-dynload/*.so")
    linked = [interpreter, *(str(module.relative_to(system)) for module in modules)]
    copy_files(image, system, [interpreter, *libraries(system, linked)])
    run("chroot", image, f"/{interpreter}", "-m", "venv", "/usr/local")


def wheel_libraries(system: Path) -> list[str]:
    """Returns the libraries that the wheel's native files load. The real image must have them."""
    files = filter(Path.is_file, (system / UNPACKED_WHEEL).rglob("*"))
    native = [file for file in files if file.read_bytes().startswith(b"\x7fELF")]
    assert native, "the wheel has no native file"
    loaded = libraries(system, [str(file.relative_to(system)) for file in native])
    needed = [library for library in loaded if not library.startswith(UNPACKED_WHEEL)]

    listing = run("chroot", system, "dpkg-query", "--listfiles", *BASE_PACKAGES)
    available = {Path(line).name for line in listing.splitlines()}
    missing = [library for library in needed if Path(library).name not in available]
    assert not missing, f"the wheel loads {missing}, which the image `python` may lack"
    return needed


def libraries(system: Path, programs: list[str]) -> list[str]:
    """Returns the shared libraries that `programs` load. All paths are relative to `system`."""
    listing = run("chroot", system, "ldd", *(f"/{program}" for program in programs))
    assert "=> not found" not in listing, f"the system lacks a library:\n{listing}"
    return sorted(set(re.findall(r"\s/(\S+) \(0x", listing)))


def copy_files(image: Path, system: Path, paths: list[str]) -> None:
    for path in paths:
        (image / path).parent.mkdir(parents=True, exist_ok=True)
        # A link may be absolute, so it is resolved inside the system.
        source = run("chroot", system, "realpath", f"/{path}").strip().removeprefix("/")
        shutil.copy(system / source, image / path)
