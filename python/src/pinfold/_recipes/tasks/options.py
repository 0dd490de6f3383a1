"""The keyword options of the calls that submit jobs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ... import _conversion as to
from ..._option_names import unknown_option
from ..._vocabulary import SUBMIT_OPTIONS


def submit_options(options: Mapping[str, Any]) -> list[Any]:
    """Returns the option values in API table order, with ``None`` for each default."""
    unknown = options.keys() - set(SUBMIT_OPTIONS)
    if unknown:
        raise unknown_option("submit", min(unknown), SUBMIT_OPTIONS)
    if "needs" in options:
        options = {**options, "needs": to.words("needs", options["needs"])}
    return [options.get(name) for name in SUBMIT_OPTIONS]
