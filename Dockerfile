# The image of operator, guard and command line. The test cluster builds the same image without Docker.
FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends protobuf-compiler libprotobuf-dev
WORKDIR /source
COPY . .
# Only the guard is static, because it runs in etcd's image. A static glibc crashes in the NSS modules of other systems.
RUN cargo build --locked --release --package quorate \
 && cargo rustc --locked --release --package quorate-guard --bin quorate-guard -- -C target-feature=+crt-static \
 && install -D --strip --target-directory /out/usr/local/bin target/release/quorate target/release/quorate-guard \
 && ldd target/release/quorate | grep -o '/[^ ]*' | xargs cp --parents --dereference --target-directory /out

FROM scratch
ARG VERSION=v0.2.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Quorate" \
      org.opencontainers.image.description="Runs etcd clusters on Kubernetes" \
      org.opencontainers.image.source="https://github.com/quorate/quorate" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
COPY --from=build /out/ /
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/quorate"]
