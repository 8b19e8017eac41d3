# The checks that take too long for every push.
name: Nightly

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: npm run ${{ matrix.script }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        script: ['test:long', 'sim:mutants', 'sim -- --applications --seeds 20000']
    steps:
      - uses: actions/checkout@v5
        with:
          # Compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          cache: npm
      - name: Install the programs that the long tests compare raftkv with
        if: matrix.script == 'test:long'
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends memcached libmemcached-tools netcat-openbsd redis-server
          # The package's service would occupy raftkv's default port.
          sudo systemctl stop memcached
      - run: npm ci
      - run: npm run ${{ matrix.script }}
        env:
          REQUIRE_TERMINAL: 1
