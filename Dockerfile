# The image of operator, guard and command line. The test cluster builds the same image without Docker.
FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends protobuf-compiler libprotobuf-dev
WORKDIR /source
COPY . .
RUN cargo build --locked --release --package quorate --package quorate-guard \
 && mkdir /out && cp target/*/release/quorate target/*/release/quorate-guard /out/

FROM scratch
ARG VERSION=v0.2.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Quorate" \
      org.opencontainers.image.description="Runs etcd clusters on Kubernetes" \
      org.opencontainers.image.source="https://github.com/quorate/quorate" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
COPY --from=build /out/ /usr/local/bin/
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/quorate"]
