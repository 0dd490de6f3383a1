"""Exits with status 0 if the pinfold package is installed, or else 3, without importing it."""

import importlib.util
import os
import sys
import threading

spec = importlib.util.find_spec("pinfold")
status = 0 if spec and spec.origin else 3

# The threads and exit handlers of a start-up hook can delay the exit for ever, but the hook may
# also need them to clean up. They therefore get a second.
limit = threading.Timer(1, os._exit, [status])
limit.daemon = True
limit.start()
sys.exit(status)
