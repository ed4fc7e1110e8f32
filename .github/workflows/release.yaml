# A tag such as v0.2.0 publishes a release, if it passes the tests. deploy/release does the work.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  verify:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/cluster
        with:
          cache: verify
      - run: deploy/release verify "$GITHUB_REPOSITORY" "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: verified
          path: target/release-files

  dependencies:
    uses: ./.github/workflows/dependencies.yaml

  build:
    strategy:
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - if: runner.os == 'macOS'
        run: rustup toolchain install --no-self-update
      - run: deploy/release build "$GITHUB_REPOSITORY" "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.machine }}
          path: target/release-files

  publish:
    needs: [verify, dependencies, build]
    permissions:
      contents: write
      packages: write
      id-token: write # cosign signs with the identity of this workflow
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
    steps:
      - uses: actions/checkout@v4
      - uses: sigstore/cosign-installer@v4.0.0
      - uses: anchore/sbom-action/download-syft@v0
      - uses: actions/download-artifact@v4
        with:
          path: target/release-files
          merge-multiple: true
      # Helm and cosign read Docker's credentials.
      - run: echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - run: deploy/release publish "$GITHUB_REPOSITORY" "$GITHUB_REF_NAME"
