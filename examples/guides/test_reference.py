"""Checks that the calls in the generated reference pages exist in each language."""

import re
import subprocess
from collections import ChainMap
from inspect import Parameter, signature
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


def test_python_defaults_are_those_of_the_signatures() -> None:
    pages = [(ROOT / "docs/reference" / page).read_text() for page in ("client.md", "recipes.md")]
    entries = re.findall(r"(?ms)^Python: `(.+?)`(.*?)(?=^#)", "".join(pages))
    assert entries
    for name, text in entries:
        # A recipe's fixed settings are parameters of its class.
        owners = attrgetter(name.split(".")[0], name)(pinfold)
        parameters = ChainMap(*(dict(signature(owner).parameters) for owner in reversed(owners)))
        for argument, stated in re.findall(r"(?m)^- `(\w+)` \((.+?)\): ", text):
            if argument in parameters and re.fullmatch(r"-?\d+|true|false|required", stated):
                default = parameters[argument].default
                actual = "required" if default is Parameter.empty else str(default).lower()
                assert actual == stated, f"{argument} of {name}"
