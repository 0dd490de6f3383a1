"""The parts of the recipes that the blocking and asyncio clients share.

The recipes are implemented in the Rust core, which all languages share. Their public classes are
generated from ``python/templates/recipes``, once for each client. They inherit from the classes of
this package, and from those of :mod:`.blocking` or :mod:`.asynchronous`, which wait for the
application's code.
"""

from .cache import TreeCache
from .election import LeaderElection, Leadership, Observer, Term
from .followed import Followed
from .held import Held, Hold, Scope
from .lock import LockQueue
from .partition_run import Ownership
from .partitioner import Partitioner
from .recipe import Recipe
from .state_watch import StateWatch
from .tasks.master import Master
from .tasks.results import Results
from .tasks.worker import Assignment, Worker

__all__ = [
    "Assignment",
    "Followed",
    "Held",
    "Hold",
    "LeaderElection",
    "Leadership",
    "LockQueue",
    "Master",
    "Observer",
    "Ownership",
    "Partitioner",
    "Recipe",
    "Results",
    "Scope",
    "StateWatch",
    "Term",
    "TreeCache",
    "Worker",
]
