# settings.py
import os

INSTALLED_APPS = ["pinfold.django", "shop", "shipping"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": os.environ.get("PGDATABASE", "shop"),
        "CONN_MAX_AGE": 600,
    }
}
TASKS = {
    "default": {
        "BACKEND": "pinfold.django.Backend",
        "QUEUES": ["default", "mail"],
        "OPTIONS": {"root": "/shop", "task_options": {"max_attempts": 5, "time_limit": 60}},
    }
}
