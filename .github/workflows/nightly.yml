# Runs `make test` and `make test-full` on the default branch.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      # Debian 12 with Rust. Some tests mount file systems and create namespaces.
      image: rust:1-bookworm
      options: --init --shm-size=4g --privileged
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # tests/compat takes the last release's manual and Composer package from the history.
          fetch-depth: 0
      - name: Install the tools
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - run: .ci/run
      - uses: actions/upload-artifact@v5
        if: ${{ !cancelled() }}
        with:
          name: test-results
          path: target/test*-results.xml
