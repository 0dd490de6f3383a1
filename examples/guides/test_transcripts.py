"""Compares the output that the guides show with that of the real program."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

import pinfold

ROOT = Path(__file__).parents[2]
PATIENCE_SECONDS = 90

TIME = r"\d{4}-\d\d-\d\dT[\d:.]+Z"
LOG_RECORD = re.compile(rf"^{TIME} +[A-Z]+ .*\n", re.MULTILINE)

# The parts of an output that differ from one run to the next.
VARYING = {
    "time": TIME,
    "duration": r"(?<=done in )\S+",
    "job": r"\bt-\d{19}",
    "worker": r"[\w.-]+-\d+-[0-9a-f]{8}\b",
    "console": r"\d+(?=/console)",
    "password": r"(?<=admin:)\w+",
    "role": r"\b(leader|follower) +(?=127)",
    "zxid": r"(?<=zxid )0x\w+",
    "record": r"(?<=record )\d+|(?<=records 1 to )\d+",
    "size": r"\d+(?= (bytes|znodes|sessions|values)\b)",
}


def masked(output: str) -> str:
    for name, pattern in VARYING.items():
        output = re.sub(pattern, f"<{name}>", output)
    return output.strip()


def read_guide(name: str) -> str:
    return (ROOT / "docs" / name).read_text()


def blocks(guide: str, kind: str) -> list[str]:
    found = re.findall(rf"```{kind}\n(.*?)```", guide, re.DOTALL)
    assert found, f"the guide has no {kind} block"
    return found


def wait_for(read: Callable[[], str], expected: str) -> None:
    """Calls ``read`` until it returns ``expected``, as a reader would repeat a command."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    first = last = masked(read())
    while last != masked(expected):
        assert time.monotonic() < deadline, f"expected\n{expected}\nfirst\n{first}\nlast\n{last}"
        time.sleep(0.1)
        last = masked(read())


class Terminal:
    """A reader's shell in an empty directory."""

    def __init__(self, directory: Path, hosts: str) -> None:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.directory = directory
        self.variables = os.environ | {"PATH": path, "PINFOLD_HOSTS": hosts}
        self._shell = subprocess.Popen(
            ["bash"],
            stdin=subprocess.PIPE,
            cwd=directory,
            env=self.variables,
            text=True,
            start_new_session=True,
        )

    def paste(self, commands: str) -> None:
        """Sends ``commands`` to the shell, and does not wait for them."""
        print(commands, file=self._shell.stdin, flush=True)

    def run(self, command: str) -> str:
        """Runs ``command``, and returns its output and errors without its log."""
        process = subprocess.run(
            command,
            shell=True,
            cwd=self.directory,
            env=self.variables,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        return LOG_RECORD.sub("", process.stdout)

    def check(self, transcript: str) -> None:
        """Repeats each command of ``transcript`` until it prints what the transcript shows."""
        for command, expected in re.findall(r"\$ (.*)\n([^$]*)", transcript):
            wait_for(partial(self.run, command), expected)

    def follow(self, guide: str) -> None:
        """Pastes the shell blocks of ``guide`` and checks its transcripts, in their order."""
        for kind, block in re.findall(r"```(sh|console)\n(.*?)```", guide, re.DOTALL):
            if kind == "sh":
                self.paste(block)
            else:
                self.check(block)

    def close(self) -> None:
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()


@pytest.fixture(scope="module")
def free_ports() -> Iterator[str]:
    """The ports that ``cargo x test guides`` has reserved for these tests."""
    return iter(os.environ["FREE_PORTS"].split())


@pytest.fixture
def terminal(tmp_path: Path, pinfold_server: pinfold.Server) -> Iterator[Terminal]:
    terminal = Terminal(tmp_path, pinfold_server.address)
    yield terminal
    terminal.close()


def copy_store(terminal: Terminal) -> None:
    """Copies the guides' App without its schedule, which would add a job at one time of day."""
    source = (ROOT / "examples/guides/jobs/store.py").read_text()
    (terminal.directory / "store.py").write_text(re.sub(r"clean_up\.schedule\(.*", "", source))


def submit(terminal: Terminal, task: str, arguments: str) -> None:
    payload = f'{{"args": [{arguments}]}}'
    output = terminal.run(f"pinfold queue submit /store --name {task} '{payload}'")
    assert re.search(r"^t-\d+$", output, re.MULTILINE), output


def test_master_worker_guide_survives_its_three_failures(terminal: Terminal) -> None:
    shutil.copy(ROOT / "examples/05-master-worker/master_worker.py", terminal.directory)
    terminal.follow(read_guide("coordination/master-worker.md"))


@pytest.mark.parametrize("guide", ["jobs/operations.md", "jobs/failures.md"])
def test_guide_shows_the_jobs_of_a_queue(terminal: Terminal, guide: str) -> None:
    copy_store(terminal)
    terminal.paste("pinfold work store:app --processes 1 &")
    submit(terminal, "total", "[1, 2]")
    submit(terminal, "total", "[3, 4]")
    submit(terminal, "charge", '"stolen"')
    submit(terminal, "render", "")

    for transcript in blocks(read_guide(guide), "console"):
        terminal.check(transcript)


def test_workers_guide_shows_the_log_of_a_worker(
    terminal: Terminal, free_ports: Iterator[str]
) -> None:
    hosts = f"127.0.0.1:{next(free_ports)}"
    guide = read_guide("jobs/workers.md").replace("127.0.0.1:2181", hosts)
    command, shown = blocks(guide, "sh")[0].strip(), blocks(guide, "text")[0]
    copy_store(terminal)
    log = terminal.directory / "worker.log"
    log.touch()

    # A busy machine can add lines of its own.
    def shown_lines() -> str:
        lines = masked(log.read_text()).splitlines()
        return "\n".join(line for line in lines if line in masked(shown).splitlines())

    terminal.variables["PINFOLD_HOSTS"] = hosts
    terminal.paste(f"PINFOLD_HOSTS={hosts} TMPDIR=$PWD {command} > worker.log 2>&1 &")
    wait_for(shown_lines, "\n".join(shown.splitlines()[:-1]))
    submit(terminal, "total", "[1, 2]")
    wait_for(shown_lines, shown)


@pytest.mark.parametrize("source", ["reviews.py", "reviews.mjs"])
def test_workers_guide_loads_the_model_once(
    terminal: Terminal, pinfold_server: pinfold.Server, source: str
) -> None:
    [commands] = [sh for sh in blocks(read_guide("jobs/workers.md"), "sh") if "reviews.py" in sh]
    log = terminal.directory / "workers.log"
    terminal.paste(f"cd '{ROOT}/examples/guides/jobs'")
    for command in commands.replace("reviews.py", source).splitlines():
        terminal.paste(f"{command} >> '{log}' &")

    with closing(pinfold.App("/reviews", hosts=pinfold_server.address)) as app:
        assert app.remote("thank").submit("Ann").result(PATIENCE_SECONDS) == "Thank you, Ann!"
        assert log.read_text() == ""
        jobs = app.remote("classify").submit_many([("good tea",), ("cold tea",)])
        assert [job.result(PATIENCE_SECONDS) for job in jobs] == ["positive", "negative"]
    assert log.read_text() == "loading the model\n"


def test_backups_guide_shows_a_check_and_a_restore(
    terminal: Terminal, free_ports: Iterator[str]
) -> None:
    guide = re.sub(r"/(backups|var/lib)/", "", read_guide("servers/backups.md"))
    hosts = f"127.0.0.1:{next(free_ports)}"
    terminal.paste(f"pinfold serve --data-dir pinfold --listen {hosts} &")
    terminal.variables["PINFOLD_HOSTS"] = hosts
    terminal.check("$ pinfold ls /\nzookeeper")

    terminal.run(blocks(guide, "sh")[0])
    for transcript in blocks(guide, "console"):
        terminal.check(transcript)


def test_servers_tutorial_shows_the_members_before_and_after_a_kill(
    terminal: Terminal, free_ports: Iterator[str]
) -> None:
    guide = read_guide("servers/tutorial.md")
    guide = guide[guide.index("## Start the servers") : guide.index("Start the killed server")]
    guide = guide.replace("admin.serverPort=808$id", "admin.enableServer=false")
    for port in sorted(set(re.findall(r"(?<=:)\d{4}\b", guide))):
        guide = re.sub(rf"(?<=:){port}\b", next(free_ports), guide)

    terminal.variables["PINFOLD_HOSTS"] = re.findall(r"PINFOLD_HOSTS=(.*)", guide)[0]
    terminal.follow(guide)
