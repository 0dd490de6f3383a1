"""The settings of the Django example, with the tasks and backends that the tests add."""

import os

import django
import pymysql
from settings import DATABASES, INSTALLED_APPS, TASKS

__all__ = ["DATABASES", "INSTALLED_APPS", "TASKS"]

# This is the default from Django 5.0.
USE_TZ = True

TASKS["default"]["OPTIONS"] |= {
    "modules": ["project_tasks"],
    "worker_queues": os.environ.get("WORKER_QUEUES", "").split(),
}
TASKS["immediate"] = {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"}
TASKS["small"] = {"BACKEND": "pinfold.django.Backend", "OPTIONS": {"max_waiting": 1}}
DATABASES["other"] = dict(DATABASES["default"])

# Unlike mysqlclient, PyMySQL needs no compiler.
pymysql.install_as_MySQLdb()
DATABASES["mysql"] = {
    "ENGINE": "django.db.backends.mysql",
    "HOST": os.environ["MYSQL_UNIX_PORT"],
    "NAME": "shop",
    "USER": "root",
}
DATABASES["sqlite"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SQLITE_FILE"]}
if django.VERSION >= (5, 1):
    DATABASES["sqlite"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
if "OUTBOX_ROOT" in os.environ:
    TASKS["default"]["OPTIONS"]["root"] = os.environ["OUTBOX_ROOT"]
else:
    PINFOLD_OUTBOX = False
