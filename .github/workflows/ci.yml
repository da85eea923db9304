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
  # The checks of every commit.
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: .ci/run

  # The other platforms that the pinned requirements cover.
  platforms:
    strategy:
      fail-fast: false
      matrix:
        include:
          - os: ubuntu-24.04-arm
            command: make test WARNINGS= ARGS="tests -m 'not sweep and not real_timeouts'" && make check-all STAGES=timeouts
          - {os: macos-15, command: 'make test WARNINGS= ARGS="tests/*/*/unit tests/shop tests/framework/saga/transcripts tests/repository/transcripts tests/framework/guarantees/simulation" && make demo'}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: ${{ matrix.command }}

  # The README's two deployments, with the official images. A test compares the first script of each job with the README.
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: |
          docker compose up --build --detach
          docker compose logs seed
          docker compose run --rm dockyard order place lamp=1 shade=1
      - run: docker compose run --rm dockyard audit --settle-seconds 90
      - if: failure()
        run: docker compose logs --tail 30

  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: |
          make setup images
          kind create cluster
          kind load docker-image dockyard:local dockyard-tools:local
          .venv/bin/dockyard secrets create k8s/overlays/dev/secrets --development-key
          kubectl apply -k k8s/overlays/dev
      # The stage `kubernetes` runs this script too.
      - run: |
          kubectl -n dockyard rollout status deployment --timeout=6m
          kubectl -n dockyard rollout status statefulset --timeout=6m
          kubectl -n dockyard wait --for=condition=Complete job/seed --timeout=6m
          kubectl -n dockyard exec deployment/console -- dockyard order place lamp=1 shade=1
      - if: failure()
        run: kubectl -n dockyard get pods && kubectl -n dockyard events --types=Warning
