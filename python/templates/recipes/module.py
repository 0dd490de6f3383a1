# The hand-written parts are in python/templates/recipes.
"""The recipes for the blocking client: elections, locks, queues, masters and workers."""  # sync
"""The recipes for the asyncio client: elections, locks, queues, masters and workers."""  # asyncio

from __future__ import annotations

import builtins
import json
import sys
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence  # sync
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence  # asyncio
from typing import TYPE_CHECKING, Any, TypeVar, overload

from pinfold import _conversion as to
from pinfold import _recipes
from pinfold._client.limit import milliseconds
from pinfold._client.table import SubmitOptions
from pinfold._native import MultiOp, Op, default_id
from pinfold._option_names import checks_option_names
from pinfold._recipes import blocking as flavour  # sync
from pinfold._recipes import asynchronous as flavour  # asyncio
from pinfold._recipes.blocking import Scope  # sync
from pinfold._recipes.asynchronous import Scope  # asyncio
from pinfold._recipes.followed import follow
from pinfold._recipes.given import any_client, own_client
from pinfold._recipes.held import Acquisition, wait
from pinfold._recipes.listener import OnError
from pinfold._recipes.owners import Owner, owners_argument
from pinfold._recipes.partition_threads import ThreadedCalls  # sync
from pinfold._recipes.state_watch import start_watch
from pinfold._recipes.tasks.context import check_self_wait
from pinfold._recipes.tasks.failure import Fatal, GiveBack, failure_reason, trace
from pinfold._recipes.tasks.master import Strategy
from pinfold._recipes.tasks.options import submit_options
from pinfold._recipes.tasks.payload import JsonPayload, to_json
# vocabulary
from .answer import Answer  # asyncio
from .client import Client
from .partition_run import TaskCalls  # asyncio

if sys.version_info >= (3, 11):
    from typing import Unpack
elif TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = [
    "Assignment",
    "Barrier",
    "Claim",
    "Consumption",
    "Counter",
    "DoubleBarrier",
    "Fatal",
    "GiveBack",
    "Group",
    "Hold",
    "LeaderElection",
    "Leadership",
    "Lock",
    "LockingQueue",
    "Master",
    "Members",
    "Membership",
    "Observer",
    "Owner",
    "Partitioner",
    "PersistentNode",
    "PriorityQueue",
    "Queue",
    "ReadWriteLock",
    "Results",
    "Round",
    "Schedules",
    "Semaphore",
    "StateWatch",
    "TaskQueue",
    "Term",
    "TreeCache",
    "Worker",
    "copy_tree",
    "delete_tree",
    "ensure_path",
    "partitioner",
    "persistent_node",
    "put_data",
    "submit",
    "to_json",
    "tree_cache",
    "watch_children",
    "watch_data",
    "watch_owners",
]

_T = TypeVar("_T")
