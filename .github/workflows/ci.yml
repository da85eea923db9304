name: CI

on:
  push:
    branches: [main]
  pull_request:
  # For release.yml.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # The checks of every commit: `make test` on the newest supported Python, and all else on the oldest.
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with:
          # The last one becomes `python3`.
          python-version: |
            3.15
            3.11
      - run: .ci/run

  # The Python of the images, and the other platforms that the pinned requirements cover.
  platforms:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {os: ubuntu-24.04-arm, command: make test ARGS=tests}
          - {os: macos-15, command: 'make test ARGS="tests/unit tests/transcripts tests/simulation" && make demo'}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: ${{ matrix.command }}
