"""The recipe classes shared by the synchronous and asyncio clients.

The recipes are implemented in the Rust core, which all languages share. This package wraps them in
Python objects. Each recipe object belongs to a client, and its methods submit operations through
that client. With the synchronous client, a method returns a value. With the asyncio client, it
returns a future.
"""

from .barrier import Barrier, DoubleBarrier, Round
from .cache import TreeCache, start_cache
from .counter import Counter
from .election import LeaderElection, Leadership, Observer, Term
from .followed import Followed
from .group import Group, Members, Membership
from .held import Held, Hold, Scope
from .lock import Lock, ReadWriteLock, Semaphore
from .locking_queue import Consumption, LockingQueue
from .owners import Owner, owners_argument
from .partitioner import Partitioner, start_partitioner
from .persistent_node import PersistentNode, start_persistent_node
from .queue import PriorityQueue, Queue
from .recipe import Recipe, ended_error
from .state_watch import StateWatch, start_watch
from .tasks.claim import Claim
from .tasks.failure import Fatal, GiveBack
from .tasks.master import Master, Strategy, one_of
from .tasks.payload import decoded, encoded, to_json
from .tasks.queue import TaskQueue, submit
from .tasks.results import Results
from .tasks.schedule import Schedules
from .tasks.worker import Assignment, Worker
from .tree import copy_tree, delete_tree, ensure_path, put_data

__all__ = [
    "Assignment",
    "Barrier",
    "Claim",
    "Consumption",
    "Counter",
    "DoubleBarrier",
    "Fatal",
    "Followed",
    "GiveBack",
    "Group",
    "Held",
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
    "Recipe",
    "Results",
    "Round",
    "Schedules",
    "Scope",
    "Semaphore",
    "StateWatch",
    "Strategy",
    "TaskQueue",
    "Term",
    "TreeCache",
    "Worker",
    "copy_tree",
    "decoded",
    "delete_tree",
    "encoded",
    "ended_error",
    "ensure_path",
    "one_of",
    "owners_argument",
    "put_data",
    "start_cache",
    "start_partitioner",
    "start_persistent_node",
    "start_watch",
    "submit",
    "to_json",
]
