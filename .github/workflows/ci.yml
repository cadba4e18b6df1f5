# Runs the steps of .ci/run as parallel jobs, builds the image, and tries the embedded database on macOS and Windows.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  step:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # Debian 12 has PostgreSQL 15, which the tests compare with. They also create namespaces and mount file systems.
    container:
      image: debian:12
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        step:
          - docs
          - test
          - slow
          - simulator
          - disk
          - clients
          - applications
          - object_store
          - containers
          - integrations
          - postgresql_18
          - oldest
          - newest
          - release
          - threads
    env:
      LANG: C.UTF-8
    steps:
      - name: Install the base system
        run: |
          apt-get update -qq
          DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends \
            build-essential ca-certificates git iproute2 libseccomp2 netbase openssl procps python3 tzdata
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The compatibility tests run earlier releases.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run python postgresql ${{ matrix.step }}

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag exdbsql .
      - name: Start a server and query it
        run: |
          docker run --detach --name server --env POSTGRES_PASSWORD=test exdbsql
          for _ in {1..60}; do
            [ "$(docker inspect --format '{{.State.Health.Status}}' server)" != healthy ] || break
            sleep 2
          done
          [ "$(docker exec --env PGPASSWORD=test server psql -U postgres -Atc 'SELECT 6 * 7')" = 42 ]
      - if: failure()
        run: docker logs server

  embedded:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install --constraint constraints.txt .
      - name: Use a durable database outside the checkout
        working-directory: ${{ runner.temp }}
        run: python -P "$GITHUB_WORKSPACE/tests/e2e/embedded_use.py"
