"""Creates the table of the outbox. It has no model, because Pinfold's core defines its format."""

from __future__ import annotations

from typing import Any

from django.db import migrations
from django.db.migrations.operations.base import Operation

from pinfold._native import OutboxTable
from pinfold.django._outbox import can_have_outbox

_TABLE = "pinfold_outbox"


class CreateOutbox(Operation):
    """Creates the table in each database that the routers allow and that Pinfold supports."""

    def state_forwards(self, app_label: str, state: Any) -> None:
        """Changes no model."""

    def database_forwards(
        self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any
    ) -> None:
        """Creates the table."""
        if can_have_outbox(connection := schema_editor.connection):
            schema_editor.execute(
                OutboxTable("/", _TABLE, connection.vendor, "format").schema, None
            )

    def database_backwards(
        self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any
    ) -> None:
        """Drops the table, together with the jobs that it still holds."""
        if can_have_outbox(schema_editor.connection):
            schema_editor.execute(f"DROP TABLE {schema_editor.quote_name(_TABLE)}", None)

    def describe(self) -> str:
        """Returns the text that ``sqlmigrate`` and ``migrate --plan`` print."""
        return f"Create the table {_TABLE}"


class Migration(migrations.Migration):
    """The first migration."""

    operations = (CreateOutbox(),)
