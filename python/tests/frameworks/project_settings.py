"""The settings of the Django example, with the tasks and backends that the tests add."""

import os

from settings import DATABASES, INSTALLED_APPS, TASKS

__all__ = ["DATABASES", "INSTALLED_APPS", "TASKS"]

TASKS["default"]["OPTIONS"] |= {
    "modules": ["project_tasks"],
    "worker_queues": os.environ.get("WORKER_QUEUES", "").split(),
}
TASKS["immediate"] = {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"}
TASKS["small"] = {"BACKEND": "pinfold.django.Backend", "OPTIONS": {"max_waiting": 1}}
DATABASES["other"] = dict(DATABASES["default"])
