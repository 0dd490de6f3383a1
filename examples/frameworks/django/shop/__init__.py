"""A Django application with background tasks."""
