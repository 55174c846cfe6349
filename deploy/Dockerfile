# syntax=docker/dockerfile:1
# One static binary on a base without a shell.
#
#   docker build -f deploy/Dockerfile -t orama \
#     --build-arg ORAMA_BUILD_COMMIT="$(git rev-parse HEAD)" .
#
# The commit (and ORAMA_BUILD_TIME, where wanted) is what /v1/version answers;
# without it that says "unknown", for the repository is not in the context.
#
# The build is one layer with the caches of cargo mounted, so that a second
# build compiles only what changed.

FROM rust:1.95-bookworm AS build
# These compile the engine for JavaScript to WebAssembly.
RUN apt-get update \
    && apt-get install -y --no-install-recommends clang lld wasi-libc libclang-rt-dev-wasm32 \
    && rm -rf /var/lib/apt/lists/*
ENV ORAMA_BUILD_JS_ENGINE=required
WORKDIR /src
COPY . .
ARG ORAMA_BUILD_COMMIT
ARG ORAMA_BUILD_TIME
# For a small image the program brings its part of the C library, has functions with the same code once, and has
# no names of functions. A panic still names its file and line.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/target \
    CARGO_TARGET_DIR=/target scripts/build-release -C target-feature=+crt-static \
        $([ "$(uname -m)" != x86_64 ] || echo -C link-arg=-Wl,--icf=all,-z,pack-relative-relocs) \
    && mkdir -p /out/data \
    && strip -o /out/orama /target/release/orama \
    && chmod 0755 /out/orama

# Has CA certificates, and no programs or libraries.
FROM gcr.io/distroless/static-debian12:nonroot
COPY --from=build /out/orama /usr/local/bin/orama
# A named volume takes owner and mode of what it is mounted over.
COPY --from=build --chown=65532:65532 --chmod=0700 /out/data /var/lib/orama
USER 65532:65532
ENV ORAMA_DATA_DIR=/var/lib/orama
VOLUME /var/lib/orama
# Gateway; metrics and probes; other nodes.
EXPOSE 6001 9090 4001
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/orama"]
CMD ["node", "run"]
