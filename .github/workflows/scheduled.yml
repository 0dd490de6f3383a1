# Runs the long forms of all tests, checks the dependencies for known vulnerabilities, builds the
# documentation site, and tests the newest toolchains.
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

  newest:
    name: Stable Rust, and the newest Python and Node
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
        with:
          python-version: "3.x"
          check-latest: true
      - uses: actions/setup-node@48b55a011bda9f5d6aeb4c2d9c7362e8dae4041e # v6.4.0
        with:
          node-version: latest
          package-manager-cache: false
      - run: rustup update stable && rustup default stable && rustup component add clippy rustfmt
      # With CI=true, each new lint of the compiler would fail the run.
      - run: env -u CI cargo x test
