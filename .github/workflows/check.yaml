# Every change: the lints, `cargo test` (only compiled on macOS), and `cargo verify`, which repeats none of those tests.
name: check
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# A new commit of a pull request replaces its run. Every commit on main is checked.
concurrency:
  group: check-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        machine: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/rust
        with:
          cache: test
      - run: cargo lint
      # Some tests read /proc, or use loopback addresses that macOS does not have.
      - run: cargo test --locked ${{ runner.os == 'macOS' && '--no-run' || '' }}

  verify:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/cluster
        with:
          cache: verify
      - run: cargo verify
