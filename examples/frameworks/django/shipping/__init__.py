"""A Django application whose tasks are defined on a Pinfold App."""
