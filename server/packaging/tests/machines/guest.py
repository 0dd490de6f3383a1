"""Boots a Debian guest in QEMU, and runs scripts in it."""

from __future__ import annotations

import shlex
import socket
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

GUEST_PATIENCE = 120
"""The longest wait for an event, in seconds of the guest's clock."""
HOST_PATIENCE = 3600
"""The longest wait for a boot or a script, in seconds of the host's clock."""

QEMU = [
    "qemu-system-x86_64",
    *("-accel", "tcg", "-cpu", "Nehalem"),
    *("-nodefaults", "-display", "none", "-nic", "none", "-device", "virtio-rng-pci"),
    # Writes go to temporary files, so every guest starts with the same disks.
    "-snapshot",
]
KERNEL_OPTIONS = [
    *("root=/dev/nvme0n1", "rw", "console=ttyS0", "quiet", "systemd.wants=agent.service"),
    "cryptomgr.notests",
    # With fixed addresses, QEMU can reuse the code that it has translated.
    *("mitigations=off", "norandmaps", "nokaslr"),
]


@dataclass(frozen=True)
class Disks:
    """The files from which a guest boots."""

    kernel: Path
    system: Path
    data: Path
    """An empty file system with the label `pinfold`."""


@dataclass(frozen=True)
class Machine:
    """The memory and the clock of a guest.

    The clock advances by 1 ns for each instruction. The guest therefore sees a machine of ordinary
    speed, however slow the emulation is, and every timeout can keep its real value.
    """

    memory_mib: int
    skips_idle_time: bool = False
    """Whether the clock of an idle guest jumps to its next timer, instead of following the host."""

    def options(self) -> list[str]:
        """Returns the options for QEMU, including the kernel's command line."""
        clock, kernel = "shift=0", KERNEL_OPTIONS
        if self.skips_idle_time:
            # A wait for the disk is idle time too. The periodic tick keeps each jump short.
            clock, kernel = f"{clock},sleep=off", [*kernel, "nohz=off"]
        return ["-m", str(self.memory_mib), "-icount", clock, "-append", " ".join(kernel)]


SMALL_MACHINE = Machine(memory_mib=1536)


@dataclass(frozen=True)
class Result:
    """The outcome of a script."""

    status: int
    output: str
    errors: str


class Guest:
    """A running guest. Scripts run as root, in a copy of the checkout, through files/agent.sh."""

    def __init__(self, port: socket.socket) -> None:
        port.settimeout(HOST_PATIENCE)
        self._port = port
        self._replies = port.makefile("rb")
        self._exports = ""
        self._wait_for_boot()

    def attempt(self, script: str) -> Result:
        """Runs a Bash script, which ends at its first failing command."""
        self._send(script)
        status, output, errors = self._receive().split(b",")
        return Result(int(status), b64decode(output).decode(), b64decode(errors).decode())

    def run(self, script: str) -> str:
        """Returns the output of a script that must succeed."""
        result = self.attempt(script)
        assert result.status == 0, f"{script}\n{result.output}{result.errors}\n{self._journal()}"
        return result.output.strip()

    def wait_for(self, command: str) -> None:
        """Repeats a command until it succeeds."""
        loop = f"until {command}; do sleep 1; done"
        self.run(f"timeout {GUEST_PATIENCE} bash -c {shlex.quote(loop)}")

    def export(self, name: str, value: str) -> None:
        """Sets a variable for all later scripts."""
        self._exports += f"export {name}={shlex.quote(value)}\n"

    def write(self, path: str, text: str) -> None:
        """Creates a file and its directory."""
        self.run(f"printf %s {shlex.quote(text)} | install -D -m 644 /dev/stdin {path}")

    def reboot(self, first: str) -> None:
        """Runs the command `first`, and reboots straight after it."""
        self._send(f"{first}\nsystemctl reboot")
        self._wait_for_boot()

    def _journal(self) -> str:
        return self.attempt("journalctl --quiet --lines 40").output

    def _wait_for_boot(self) -> None:
        while not self._receive().endswith(b"ready"):
            pass

    def _send(self, script: str) -> None:
        self._port.sendall(b64encode(f"{self._exports}{script}".encode()) + b"\n")

    def _receive(self) -> bytes:
        line = self._replies.readline()
        assert line, "QEMU has exited"
        return line.strip()


@contextmanager
def boot(disks: Disks, console: Path, machine: Machine = SMALL_MACHINE) -> Iterator[Guest]:
    """Yields a new guest, whose console is written to the file `console`."""
    host_end, guest_end = socket.socketpair()
    command = [
        *QEMU,
        *machine.options(),
        *("-kernel", str(disks.kernel)),
        # The kernel has the NVMe driver built in, so it needs no initial RAM disk.
        *("-drive", f"file={disks.system},format=raw,if=none,id=system"),
        *("-device", "nvme,drive=system,serial=system"),
        *("-drive", f"file={disks.data},format=raw,if=virtio"),
        *("-chardev", f"socket,id=agent,fd={guest_end.fileno()}"),
        *("-serial", f"file:{console}", "-serial", "chardev:agent"),
    ]
    with guest_end:
        qemu = subprocess.Popen(command, pass_fds=[guest_end.fileno()])

    with host_end, qemu:
        try:
            yield Guest(host_end)
        finally:
            qemu.kill()
