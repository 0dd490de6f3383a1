"""Pauses, stops and breaks the programs from which the coordination guides take their code.

`cargo x test guides -- holders` names the compiled leaders in C_LEADER and KOTLIN_LEADER, which
have one argument on each line.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import pinfold

HERE = Path(__file__).parent
SCRIPTED = ["python", "node"]
LANGUAGES = [*SCRIPTED, "c", "kotlin"]
STARTED, FINISHED = "started a step", "finished a step"
PATIENCE_SECONDS = 60


class Program:
    """One of the programs, with its output in a file."""

    def __init__(self, hosts: str, log: Path) -> None:
        self.hosts = hosts
        self.log = log
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, language: str, function: str, *edits: tuple[str, str]) -> None:
        """Starts the program. Each edit replaces a text in the source of a script."""
        if language in SCRIPTED:
            source = (HERE / ("holders.py" if language == "python" else "holders.mjs")).read_text()
            for old, new in edits:
                assert old in source
                source = source.replace(old, new)
            python, node = [sys.executable, "-uc"], ["node", "--input-type=module", "--eval"]
            command = [*(python if language == "python" else node), source, function]
        elif compiled := os.environ.get(f"{language.upper()}_LEADER"):
            command = compiled.splitlines()
        else:
            pytest.skip(f"the {language} leader is not compiled")

        variables = os.environ | {"PINFOLD_HOSTS": self.hosts}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, cwd=HERE, env=variables, stdout=log)

    def lines(self) -> list[str]:
        return self.log.read_text().splitlines()

    def send(self, number: int) -> None:
        assert self.process
        self.process.send_signal(number)

    def wait(self) -> int:
        assert self.process
        return self.process.wait(PATIENCE_SECONDS)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.fixture
def pinfold_server() -> Iterator[pinfold.Server]:
    with pinfold.Server(properties={"maxSessionTimeout": "4000"}) as server:
        yield server


@pytest.fixture
def program(pinfold_server: pinfold.Server, tmp_path: Path) -> Iterator[Program]:
    program = Program(pinfold_server.address, tmp_path / "log")
    yield program
    if program.process:
        program.process.kill()
        program.process.wait()


def check_paused_leader(program: Program, client: pinfold.Client, line: str) -> None:
    """Pauses the leader after `line`, and checks that it works again only in its next term."""
    election = pinfold.LeaderElection(client, "/service/leader")
    wait_until(lambda: line in program.lines())
    program.send(signal.SIGSTOP)
    with election.lead(timeout=PATIENCE_SECONDS):
        steps = program.lines().count(STARTED)
        program.send(signal.SIGCONT)
        wait_until(lambda: len(election.candidates()) == 2)
        assert program.lines().count(STARTED) == steps
    wait_until(lambda: program.lines().count(STARTED) > steps)


@pytest.mark.parametrize("language", LANGUAGES)
def test_leader_starts_no_step_after_a_pause(
    program: Program, pinfold_client: pinfold.Client, language: str
) -> None:
    program.start(language, "leader")
    check_paused_leader(program, pinfold_client, STARTED)


@pytest.mark.parametrize("language", SCRIPTED)
def test_leader_starts_no_step_if_its_wait_ends_during_a_pause(
    program: Program, pinfold_client: pinfold.Client, language: str
) -> None:
    shorter_wait = {"python": ("wait_lost(60)", "wait_lost(1)"), "node": ("60_000", "1_000")}
    program.start(language, "periodic", shorter_wait[language])
    check_paused_leader(program, pinfold_client, FINISHED)


@pytest.mark.parametrize("language", LANGUAGES)
def test_leader_finishes_its_step_and_resigns_at_sigterm(
    program: Program, pinfold_client: pinfold.Client, language: str
) -> None:
    program.start(language, "leader")
    wait_until(program.lines)
    program.send(signal.SIGTERM)

    assert program.wait() == (128 + signal.SIGTERM if language == "kotlin" else 0)
    assert program.lines()[-1] == FINISHED
    assert pinfold.LeaderElection(pinfold_client, "/service/leader").leader() is None


@pytest.mark.parametrize("language", SCRIPTED)
@pytest.mark.parametrize(("function", "path"), [("lock", "/locks/report"), ("semaphore", "/pool")])
def test_holder_starts_no_step_after_a_pause(
    program: Program, pinfold_client: pinfold.Client, language: str, function: str, path: str
) -> None:
    recipe = (
        pinfold.Lock(pinfold_client, path)
        if function == "lock"
        else pinfold.Semaphore(pinfold_client, path, permits=3)
    )
    program.start(language, function)
    wait_until(program.lines)
    program.send(signal.SIGSTOP)
    wait_until(lambda: not recipe.participants())

    steps = program.lines().count(STARTED)
    program.send(signal.SIGCONT)
    program.wait()
    assert program.lines().count(STARTED) == steps


@pytest.mark.parametrize("language", SCRIPTED)
def test_consumer_completes_its_item(
    program: Program, pinfold_client: pinfold.Client, language: str
) -> None:
    program.start(language, "consumer")
    assert program.wait() == 0
    assert len(program.lines()) == 1
    assert pinfold.LockingQueue(pinfold_client, "/mail").length() == 0


@pytest.mark.parametrize("language", SCRIPTED)
def test_consumer_gives_back_its_item_if_the_work_fails(
    program: Program, pinfold_client: pinfold.Client, language: str
) -> None:
    # The session stays open after the error, so only the consumer can give the item back.
    edits = {
        "python": [
            ("print(item.data)", "print('failing'); raise OSError"),
            (
                "globals()[sys.argv[-1]](client)",
                "try: consumer(client)\n    except: time.sleep(600)",
            ),
        ],
        "node": [
            ("console.log(item.data)", "console.log('failing'); throw new Error()"),
            ("await client.close()", "await new Promise(() => {})"),
        ],
    }
    program.start(language, "consumer", *edits[language])
    wait_until(program.lines)
    with pinfold.LockingQueue(pinfold_client, "/mail").item(PATIENCE_SECONDS) as item:
        assert item.data == b"hello"


@pytest.mark.parametrize("language", SCRIPTED)
def test_member_joins_again_after_an_expiry(
    program: Program, pinfold_server: pinfold.Server, pinfold_client: pinfold.Client, language: str
) -> None:
    program.start(language, "member")
    wait_until(program.lines)
    stat = pinfold_client.exists("/members/web-1")
    assert stat
    pinfold_server.expire_session(stat.ephemeral_owner)

    # The watch shares the expired session, so it may see only the new member that replaces the old.
    wait_until(lambda: program.lines().count("web-1 joined") == 2)
    assert program.lines()[1:-1] in ([], ["web-1 left"])
