# Runs both levels of `cargo x test` in parallel jobs, and the README's commands with other systems
# and interpreters. The other workflows call this one.
name: Test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      commands:
        description: A JSON array with the arguments of `cargo x` for each job
        type: string

permissions: {}

concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: cargo x ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(inputs.commands || '["test", "test --extended"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.commands && 360 || 90 }}
    permissions:
      contents: read
    env:
      PINFOLD_CACHE: /var/cache/pinfold
    container:
      image: rust:1.95-bookworm
      # The chaos tests create network namespaces. Other tests need orphans to be reaped.
      options: --privileged --init
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          # The compatibility tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@48b55a011bda9f5d6aeb4c2d9c7362e8dae4041e # v6.4.0
        with:
          node-version: 20
          package-manager-cache: false
      # A pull request starts from the cache of the main branch. A release uses no cache.
      - uses: actions/cache@668228422ae6a00e4ad889ee87cd7109ec5666a7 # v5.0.4
        if: github.ref_type != 'tag'
        with:
          path: |
            /usr/local/cargo/registry
            /var/cache/pinfold
            target
          key: ${{ matrix.command }}-${{ hashFiles('Cargo.*', '.cargo/*', 'dev/x/**', '*/**/requirements*.txt', '*/**/package.json', '.github/workflows/test.yml') }}
          restore-keys: ${{ matrix.command }}-
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
          apt-get install --yes --no-install-recommends \
            chromium clang cmake iproute2 maven openjdk-17-jdk-headless python3-dev python3-venv
      # The tests with Django take Python 3.12 and PostgreSQL from conda-forge.
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - run: cargo x ${{ matrix.command }}

  # These jobs run without root, in a shallow clone whose path has a space.
  readme:
    name: ${{ matrix.runner }}, Python ${{ matrix.python }}, Node ${{ matrix.node }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, python: "3.10", node: "20" }
          - { runner: ubuntu-24.04, python: "3.x", node: latest }
          - { runner: macos-15, python: "3.x", node: "lts/*" }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    defaults:
      run:
        working-directory: two words
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          path: two words
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
        with:
          python-version: ${{ matrix.python }}
          check-latest: true
      - uses: actions/setup-node@48b55a011bda9f5d6aeb4c2d9c7362e8dae4041e # v6.4.0
        with:
          node-version: ${{ matrix.node }}
          package-manager-cache: false
      - run: rustup default 1.95 && rustup component add clippy rustfmt
      - run: cargo x demo
      - run: cargo x test
      - run: cargo x packages --debug python
