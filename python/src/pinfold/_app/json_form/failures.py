"""Decodes the failures that the core puts into a payload, in place of a job's outcome."""

from __future__ import annotations

import dataclasses
from typing import Any

from ..job_info import JobFailure
from .label_text import load_labelled
from .values import TYPE_MARK, MismatchError, contains, decode_payload

_TYPE = "pinfold.JobFailure"
_FIELDS = {field.name for field in dataclasses.fields(JobFailure)}


def load_call(payload: str | bytes) -> Any:
    """Parses a payload. Its failures become instances, which no codec mistakes for a result."""
    call = load_labelled(decode_payload(payload))
    return _with_failures(call) if contains(payload, _TYPE) else call


def _with_failures(data: Any) -> Any:
    if isinstance(data, dict) and data.get(TYPE_MARK) == _TYPE:
        try:
            return JobFailure(**{name: it for name, it in data["value"].items() if name in _FIELDS})
        except (AttributeError, KeyError, TypeError) as error:
            raise MismatchError(f"contains an invalid {_TYPE}: {error}") from None
    if isinstance(data, dict):
        data.update({key: _with_failures(item) for key, item in data.items()})
    elif isinstance(data, list):
        data[:] = map(_with_failures, data)
    return data
