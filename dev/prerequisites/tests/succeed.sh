#!/bin/sh
# Stands in for an installed tool.
