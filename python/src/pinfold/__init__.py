"""Pinfold: a client for ZooKeeper's protocol, the recipes on top of it, and an embedded server.

``pinfold.Client`` waits for its answers; ``pinfold.asyncio.Client`` is awaited. Both have the same
operations, and both speak to Pinfold and to Apache ZooKeeper.
"""

# `X as X` is how a typed package says that X is part of it. There is no `__all__` beside it, as
# type checkers would not see the generated part of a computed one.
from importlib import import_module as _import_module

try:
    # `from . import _native` would report a missing module as a circular import.
    _import_module("._native", __name__)
except ImportError as _error:
    from ._client.load_failure import explain as _explain

    raise ImportError(_explain(_error), name=_error.name, path=_error.path) from _error
from . import _native
from . import asyncio as asyncio
from . import errors as errors
from ._app.app import App as App
from ._app.attempt import RunningTask as RunningTask
from ._app.attempt import current_task as current_task
from ._app.attempt import current_task_or_none as current_task_or_none
from ._app.job import Job as Job
from ._app.job import JobFailedError as JobFailedError
from ._app.job_info import JobCounts as JobCounts
from ._app.job_info import JobFailure as JobFailure
from ._app.job_info import JobInfo as JobInfo
from ._app.job_info import JobState as JobState
from ._app.job_info import WorkflowCounts as WorkflowCounts
from ._app.local_worker import LocalWorker as LocalWorker
from ._app.outbox.outbox import Outbox as Outbox
from ._app.outbox.outbox import OutboxStats as OutboxStats
from ._app.schedule import ScheduleInfo as ScheduleInfo
from ._app.task import AsyncTask as AsyncTask
from ._app.task import RemoteTask as RemoteTask
from ._app.task import Task as Task
from ._native import MultiOp as MultiOp
from ._native import ReadOp as ReadOp
from ._recipes.tasks.failure import Retry as Retry
from ._vocabulary import *  # noqa: F403 - the generated module says what it exports
from .client import Client as Client
from .client import Watch as Watch
from .errors import Error as Error
from .pipeline import Answer as Answer
from .pipeline import Pipeline as Pipeline
from .recipes import Assignment as Assignment
from .recipes import Barrier as Barrier
from .recipes import Claim as Claim
from .recipes import Consumption as Consumption
from .recipes import Counter as Counter
from .recipes import DoubleBarrier as DoubleBarrier
from .recipes import Fatal as Fatal
from .recipes import GiveBack as GiveBack
from .recipes import Group as Group
from .recipes import Hold as Hold
from .recipes import LeaderElection as LeaderElection
from .recipes import Leadership as Leadership
from .recipes import Lock as Lock
from .recipes import LockingQueue as LockingQueue
from .recipes import Master as Master
from .recipes import Members as Members
from .recipes import Membership as Membership
from .recipes import Observer as Observer
from .recipes import Owner as Owner
from .recipes import Partitioner as Partitioner
from .recipes import PersistentNode as PersistentNode
from .recipes import PriorityQueue as PriorityQueue
from .recipes import Queue as Queue
from .recipes import ReadWriteLock as ReadWriteLock
from .recipes import Results as Results
from .recipes import Round as Round
from .recipes import Schedules as Schedules
from .recipes import Semaphore as Semaphore
from .recipes import StateWatch as StateWatch
from .recipes import TaskQueue as TaskQueue
from .recipes import Term as Term
from .recipes import TreeCache as TreeCache
from .recipes import Worker as Worker
from .recipes import copy_tree as copy_tree
from .recipes import delete_tree as delete_tree
from .recipes import ensure_path as ensure_path
from .recipes import partitioner as partitioner
from .recipes import persistent_node as persistent_node
from .recipes import put_data as put_data
from .recipes import submit as submit
from .recipes import to_json as to_json
from .recipes import tree_cache as tree_cache
from .recipes import watch_children as watch_children
from .recipes import watch_data as watch_data
from .recipes import watch_owners as watch_owners
from .server import Server as Server

__version__: str = _native.VERSION
