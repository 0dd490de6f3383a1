"""Tests the bundled executable, the pytest fixtures and the errors of loading the native module."""

from __future__ import annotations

import ctypes
import shutil
import subprocess
import sys
import sysconfig
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

import pinfold
import pinfold.__main__


def test_fixtures_provide_a_server_and_a_client(
    pinfold_server: pinfold.Server, pinfold_client: pinfold.Client
) -> None:
    assert pinfold_client.create("/a").path == "/a"
    with pinfold.Client(pinfold_server.address) as other:
        assert "a" in other.get_children("/")


def test_executable_is_found_in_the_scripts_directory(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(sysconfig, "get_path", lambda *_: str(tmp_path))
    monkeypatch.setattr(pinfold.__main__, "__file__", str(tmp_path / "pinfold/__main__.py"))
    with pytest.raises(SystemExit, match="cargo install"):
        pinfold.__main__.program()
    (tmp_path / "pinfold").write_text("")
    assert pinfold.__main__.program() == tmp_path / "pinfold"


def import_error(directory: Path, native_module: str | None, content: bytes = b"text") -> str:
    """Imports a copy of the package with an invalid native module, and returns the error."""
    package = Path(pinfold.__file__).parent
    shutil.copytree(package, directory / "pinfold", ignore=shutil.ignore_patterns("*.so"))
    if native_module is not None:
        (directory / "pinfold" / native_module).write_bytes(content)
    command = [sys.executable, "-c", "import pinfold"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "circular import" not in done.stderr
    message = done.stderr.splitlines()[-1]
    assert message.startswith("ImportError: pinfold cannot load its native module")
    assert sysconfig.get_platform() in message
    return message


def test_import_error_says_how_to_build_a_missing_native_module(tmp_path: Path) -> None:
    message = import_error(tmp_path, None)
    assert f"{tmp_path / 'pinfold'} contains no native module" in message
    assert "pip install ./python" in message


def test_import_error_names_a_module_for_another_interpreter(tmp_path: Path) -> None:
    name = "_native.cpython-27m-vax.so"
    assert f"only contains {name}" in import_error(tmp_path, name)


def test_import_error_includes_the_error_of_the_dynamic_loader(tmp_path: Path) -> None:
    name = f"_native{EXTENSION_SUFFIXES[0]}"
    message = import_error(tmp_path, name)
    with pytest.raises(OSError, match=name) as loading:
        ctypes.CDLL(str(tmp_path / "pinfold" / name))
    # macOS starts with the flags of the call, which differ.
    assert str(loading.value).rpartition(": ")[2] in message


def library_that_needs(directory: Path, dependency: str) -> bytes:
    """Compiles a shared library whose ``dependency`` is not installed."""
    command = ["cc", "-shared", "-xc", "/dev/null", "-xnone", "-o"]
    subprocess.run([*command, "needed.so", f"-Wl,-soname,{dependency}"], cwd=directory, check=True)
    subprocess.run([*command, "a.so", "-Wl,--no-as-needed", "needed.so"], cwd=directory, check=True)
    return (directory / "a.so").read_bytes()


# The options of the linker and the messages of the loader are those of Linux.
MISSING_LIBRARIES = [
    ("libabsent.so.1", "the system package that provides the shared library libabsent.so.1"),
    ("ld-other.so.1", "the wheel for this interpreter and platform"),
]


@pytest.mark.parametrize(
    ("dependency", "advice"), MISSING_LIBRARIES if sys.platform == "linux" else []
)
def test_import_error_says_what_to_install_for_a_missing_library(
    tmp_path: Path, dependency: str, advice: str
) -> None:
    content = library_that_needs(tmp_path, dependency)
    message = import_error(tmp_path, f"_native{EXTENSION_SUFFIXES[0]}", content)
    assert f". Install {advice}" in message
