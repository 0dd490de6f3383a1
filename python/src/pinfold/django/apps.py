"""Makes ``pinfold.django`` an application that ``INSTALLED_APPS`` can list."""

from django.apps import AppConfig


class PinfoldConfig(AppConfig):
    """The application whose migration creates the table of the outbox."""

    name = "pinfold.django"
    label = "pinfold"
