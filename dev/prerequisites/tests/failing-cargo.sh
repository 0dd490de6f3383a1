#!/bin/sh
# Stands in for cargo. The build fails, so that the real `dev/x` is not started.
echo "$@"
exit 1
