# Advisories, licences and sources of the crates, by deny.toml. It also runs daily, because advisories appear without a commit.
name: dependencies
on:
  pull_request:
    paths: [Cargo.lock, deny.toml]
  schedule:
    - cron: "43 4 * * *"
  workflow_call:

permissions:
  contents: read

jobs:
  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: EmbarkStudios/cargo-deny-action@91bf2b620e09e18d6eb78b92e7861937469acedb # v2.0.17
        with:
          rust-version: "1.100.1"
          arguments: --workspace
          command: check advisories licenses sources
