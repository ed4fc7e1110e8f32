# A tag such as v0.2.0 publishes the image and the command line, for two architectures, the chart, and a manifest for krew.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read
  packages: write

env:
  TOKEN: ${{ secrets.GITHUB_TOKEN }}
  IMAGE: ghcr.io/${{ github.repository_owner }}/quorate

jobs:
  image:
    strategy:
      matrix:
        include:
          - {architecture: amd64, machine: ubuntu-24.04}
          - {architecture: arm64, machine: ubuntu-24.04-arm}
    runs-on: ${{ matrix.machine }}
    steps:
      - uses: actions/checkout@v4
      - run: echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - run: |
          docker build --build-arg VERSION="$GITHUB_REF_NAME" --build-arg REVISION="$GITHUB_SHA" \
            --tag "$IMAGE:$GITHUB_REF_NAME-${{ matrix.architecture }}" .
          docker push "$IMAGE:$GITHUB_REF_NAME-${{ matrix.architecture }}"
      # The image's program is the command line, too. It needs glibc 2.36 or newer.
      - run: |
          docker cp "$(docker create "$IMAGE:$GITHUB_REF_NAME-${{ matrix.architecture }}"):/usr/local/bin/quorate" kubectl-quorate
          tar --create --gzip --file "kubectl-quorate-linux-${{ matrix.architecture }}.tar.gz" kubectl-quorate LICENSE
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: kubectl-quorate-linux-*.tar.gz

  publish:
    needs: image
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      # One name for both: each node pulls its own.
      - run: docker buildx imagetools create --tag "$IMAGE:$GITHUB_REF_NAME" "$IMAGE:$GITHUB_REF_NAME-amd64" "$IMAGE:$GITHUB_REF_NAME-arm64"
      - run: |
          echo "$TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          helm package deploy/chart --version "${GITHUB_REF_NAME#v}" --app-version "$GITHUB_REF_NAME"
          helm push "quorate-${GITHUB_REF_NAME#v}.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER}/charts"
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: |
          deploy/krew-manifest "$GITHUB_REPOSITORY" "$GITHUB_REF_NAME" kubectl-quorate-linux-*.tar.gz > quorate.yaml
          GH_TOKEN="$TOKEN" gh release create "$GITHUB_REF_NAME" --notes-file CHANGELOG.md kubectl-quorate-linux-*.tar.gz quorate.yaml
