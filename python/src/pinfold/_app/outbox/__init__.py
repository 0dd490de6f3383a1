"""Jobs that commit together with a database transaction."""
