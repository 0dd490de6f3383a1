"""Checks that the calls in the generated reference pages exist in each language."""

import re
import subprocess
from operator import attrgetter
from pathlib import Path

import pinfold

ROOT = Path(__file__).parents[2]

PRINT_MISSING = """
const pinfold = require(".");
for (const name of process.argv.slice(1)) {
  const [exported, method] = name.split(".");
  const value = pinfold[exported];
  if (!(method ? value?.prototype[method] ?? value?.[method] : value)) console.log(name);
}
"""


def names(language: str) -> list[str]:
    pages = [(ROOT / "docs/reference" / page).read_text() for page in ("client.md", "recipes.md")]
    lists = re.findall(rf"(?m)(?:^|· ){language}: ([^·\n]+)", "".join(pages))
    assert lists
    return re.findall(r"`(.+?)`", "".join(lists))


def test_python_names_exist() -> None:
    for name in names("Python"):
        assert callable(attrgetter(name)(pinfold)), name


def test_node_names_exist() -> None:
    command = ["node", "--eval", PRINT_MISSING, *names("Node")]
    assert subprocess.check_output(command, cwd=ROOT / "node", text=True) == ""


def test_c_names_exist() -> None:
    assert set(names("C")) <= set((ROOT / "include/pinfold.symbols").read_text().split())
