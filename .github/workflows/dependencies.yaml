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
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: "1.95.0"
          arguments: --workspace
          command: check advisories licenses sources
