# Runs what CONTRIBUTING.md asks for before a commit, and the Compose demo. nightly.yml runs the rest.
name: Pull request

on: pull_request

permissions:
  contents: read

concurrency:
  group: pull-request-${{ github.ref }}
  cancel-in-progress: true

jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [check, test]
    runs-on: ubuntu-24.04
    container:
      # Debian 12 with Rust. Detached servers need a process 1 that collects them, and mirrors need shared memory.
      image: rust:1-bookworm
      options: --init --shm-size=2g
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The checkout is a merge, whose first parent is the target branch.
          fetch-depth: 2
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          scripts/setup.sh console test openssl
      - run: make ${{ matrix.target }} BASE=HEAD^1

  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - name: Use the defaults of Git for Windows
        run: |
          git config --global core.autocrlf true
          git config --global core.symlinks false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Run the demo with Docker
        run: tests/operations/packages/compose_demo.py
