# Runs the long forms of all tests, checks the dependencies for known vulnerabilities, and builds
# the documentation site.
name: Scheduled

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      commands: '["test --all", "check deny --advisories", "build docs"]'
    permissions:
      contents: read
