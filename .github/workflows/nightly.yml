# The checks that take too long for every push.
name: Nightly

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    name: Full tier, ${{ matrix.part }}
    runs-on: ubuntu-latest
    # Debian 12. .ci/prepare-container explains the image and the options.
    container: &debian
      image: node:24-bookworm
      options: --init --privileged --tmpfs /dev/shm:exec,size=4g --volume /tmp
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        part: [short, runtimes, sweeps, long-1, long-2, long-3, long-4, long-5, simulators, soak]
    steps:
      - uses: actions/checkout@v5
        with:
          # Compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      # Debian's kubectl is too old.
      - uses: azure/setup-kubectl@v5
        with:
          version: v1.34.3
      - run: .ci/run --full ${{ matrix.part }}

  explore:
    name: Explore with fresh seeds
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          # The comparison of clients builds earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      - run: npm ci
      - run: npm run explore -- --minutes 120 --out build/findings
      # Commit these files to test/explore. Those in open/ fail the job, and those in known/ do not.
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: findings
          path: build/findings
          if-no-files-found: ignore

  planted-bugs:
    name: Planted bugs
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          # The comparison of clients builds earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      - run: npm ci
      # Saves searching for the seed that catches each bug.
      - uses: actions/cache@v5
        with:
          path: build/planted-bug-seeds.json
          key: planted-bug-seeds-${{ github.run_id }}
          restore-keys: planted-bug-seeds-
      - run: npm run sim:mutants

  hosts:
    name: Hosts
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          # The test builds the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends debootstrap debian-archive-keyring systemd-container iproute2
      - run: npm ci
      - run: REQUIRE_HOSTS=1 npm run test:hosts

  soak:
    name: Soak test
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare-container
      - run: npm ci
      # Outlasts the one-hour timers.
      - run: npm run soak -- --minutes 90 --out build/soak/nightly
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: soak
          path: build/soak/nightly

  # The other jobs install pinned versions, so only this one notices a release that breaks a recipe.
  latest-packages:
    name: Install lines with today's releases
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare-container
      - run: npm ci
      - run: npm run test:latest

  audit:
    name: Audit the bundled libraries
    runs-on: ubuntu-latest
    container: *debian
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare-container
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - run: npm ci
      - run: go install github.com/google/osv-scanner/v2/cmd/osv-scanner@latest
      # `npm audit` cannot tell the bundled libraries from the development tools.
      - run: osv-scanner scan source --lockfile dist/sbom.cdx.json
