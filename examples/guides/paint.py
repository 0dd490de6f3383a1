"""Sets the color to the first command-line argument, or to green if there is none."""

import os
import sys

import pinfold

color = sys.argv[1] if len(sys.argv) > 1 else "green"
with pinfold.Client(os.environ.get("PINFOLD_HOSTS", "127.0.0.1:2181")) as client:
    pinfold.put_data(client, "/color", color.encode())
    print("the color is now", color)
