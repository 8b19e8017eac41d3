# The gate (.ci/run), the short tests on other platforms, and the Docker image.
# nightly.yml runs everything that takes longer.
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
  linux:
    name: Gate
    runs-on: ubuntu-latest
    # Debian 12. .ci/prepare-container explains the image and the options.
    container:
      image: node:24-bookworm
      options: --init --privileged --tmpfs /dev/shm:exec,size=4g --volume /tmp
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          # Compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      - run: .ci/run

  test:
    name: Test on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          cache: npm
      - run: npm ci
      - run: npm test

  compose:
    name: Docker Compose
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Run the commands of docs/guides/deployment.md
        run: |
          docker compose -f deploy/docker/compose.yaml up --build --wait
          docker compose -f deploy/docker/compose.yaml exec node-1 raftkv status
      - name: Write a key through one published port, and read it through another
        run: |
          printf 'set greeting 0 0 5\r\nhello\r\nquit\r\n' | nc 127.0.0.1 11211 | grep ^STORED
          printf 'get greeting\r\nquit\r\n' | nc 127.0.0.1 11213 | grep ^hello
      - if: failure()
        run: docker compose -f deploy/docker/compose.yaml logs
