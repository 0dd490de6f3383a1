"""The name servers and the addresses of the tests' own network and mount namespaces."""

from __future__ import annotations

import socket
import subprocess
import threading
from pathlib import Path

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

FIRST_NAME_SERVER, SECOND_NAME_SERVER = "127.0.53.1", "127.0.53.2"

# Nothing answers or refuses a connection to these. The resolver sorts them before IPv4 addresses.
SILENT_ADDRESSES = ["2001:db8::11", "2001:db8::12", "2001:db8::13"]


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def configure(directory: Path) -> None:
    """Creates the silent addresses, and replaces the files of the resolver."""
    if run("ip", "link", "show", "up"):
        raise RuntimeError("these tests need new namespaces; run `cargo x test names`")

    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "near", "type", "veth", "peer", "name", "far")
    run("ip", "link", "set", "near", "up")
    run("ip", "link", "set", "far", "up")
    run("ip", "address", "add", "2001:db8::1/64", "dev", "near", "nodad")
    for address in SILENT_ADDRESSES:
        run("ip", "neighbour", "add", address, "lladdr", "02:00:00:00:00:01", "dev", "near")

    files = {"hosts": "", "nsswitch.conf": "hosts: dns\n", "resolv.conf": ""}
    for name, text in files.items():
        (directory / name).write_text(text)
        run("mount", "--bind", directory / name, f"/etc/{name}")


class NameServers:
    """Two name servers with the same records, which a test can change at any time."""

    def __init__(self) -> None:
        self.records: dict[str, list[str]] = {}
        # The name servers that drop every query, and the names for which both do.
        self.dead: set[str] = set()
        self.unanswered: set[str] = set()
        for address in FIRST_NAME_SERVER, SECOND_NAME_SERVER:
            port = socket.socket(type=socket.SOCK_DGRAM)
            port.bind((address, 53))
            threading.Thread(target=self._serve, args=(address, port), daemon=True).start()

    def reset(self) -> None:
        self.records, self.dead, self.unanswered = {}, set(), set()
        self.set_timeout(5)

    def set_timeout(self, seconds: int) -> None:
        """Sets how long the resolver waits for one name server. Its default is 5 s."""
        lines = [f"nameserver {address}" for address in (FIRST_NAME_SERVER, SECOND_NAME_SERVER)]
        lines += ["search .", f"options timeout:{seconds}", ""]
        Path("/etc/resolv.conf").write_text("\n".join(lines))

    def _serve(self, address: str, port: socket.socket) -> None:
        while True:
            packet, sender = port.recvfrom(512)
            query = dns.message.from_wire(packet)
            name = query.question[0].name.to_text(omit_final_dot=True)
            if address not in self.dead and name not in self.unanswered:
                port.sendto(self._answer(query, self.records.get(name)).to_wire(), sender)

    @staticmethod
    def _answer(query: dns.message.Message, addresses: list[str] | None) -> dns.message.Message:
        response = dns.message.make_response(query, recursion_available=True)
        if addresses is None:
            response.set_rcode(dns.rcode.NXDOMAIN)
            return response

        question = query.question[0]
        wants_ipv6 = question.rdtype == dns.rdatatype.AAAA
        if found := [address for address in addresses if (":" in address) == wants_ipv6]:
            records = dns.rrset.from_text_list(question.name, 0, "IN", question.rdtype, found)
            response.answer.append(records)
        return response
