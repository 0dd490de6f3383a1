# request_export.py
import sys

from exports import export

job = export.submit(int(sys.argv[1]) if len(sys.argv) > 1 else 1)
print(job.result())
