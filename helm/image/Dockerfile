# Two images, which hold goatq and goatq-perf and run under any uid:
#
#   docker build -f helm/image/Dockerfile -t goatq .                        on a distroless base, no shell
#   docker build -f helm/image/Dockerfile --target kafka -t goatq-kafka .   stands in for apache/kafka
#
# `docker buildx build --platform linux/amd64,linux/arm64 ...` builds both architectures, with a cross compiler.
# packaging/image builds either image around a binary that you already have.
ARG BUILD_BASE=docker.io/library/rust:1.100-bookworm
ARG KAFKA_BASE=docker.io/library/debian:12-slim
ARG GOATQ_BASE=gcr.io/distroless/cc-debian12:nonroot
# Docker's classic builder does not set BUILDPLATFORM.
ARG NATIVE=${BUILDPLATFORM:-linux}

FROM --platform=$NATIVE $BUILD_BASE AS build
ARG TARGETARCH
WORKDIR /src
COPY . .
# The build context has no .git. For `goatq version`, pass --build-arg SOURCE_COMMIT=$(git rev-parse HEAD).
ARG SOURCE_COMMIT
# The path of a binary in the build context, to use instead of compiling one. Put goatq-perf beside it.
ARG PREBUILT
# Cargo's profile. With lto, the binary is smaller and faster, and the build takes longer.
ARG BUILD_PROFILE=release
RUN set -e; if [ -z "$PREBUILT" ]; then ARCH=$TARGETARCH packaging/binary /out/goatq; else \
      install -D "$PREBUILT" /out/goatq; \
      install "$(dirname "$PREBUILT")/goatq-perf" /out || echo "warning: this image will have no goatq-perf"; \
    fi
# The image's volume, and where compose files for Kafka mount theirs. A new volume takes its mount point's mode.
WORKDIR /out/directories
RUN mkdir -p var/lib/goatq var/lib/kafka/data bitnami/kafka/data tmp/kafka-logs tmp/kraft-combined-logs \
    && chown -R 65532:65532 var/lib/* bitnami tmp/* && chmod -R 1777 var/lib/* bitnami tmp

FROM $KAFKA_BASE AS kafka
LABEL org.opencontainers.image.title="goatQ for Kafka setups" \
      org.opencontainers.image.description="goatQ with the scripts of Kafka's images, for tests and compose files" \
      org.opencontainers.image.licenses="Apache-2.0"
# Commands for Kafka's images expect more of sh than dash has, and the images' user is 1000.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates jq netcat-openbsd \
    && rm -rf /var/lib/apt/lists/* && ln -sf bash /bin/sh && useradd --uid 1000 --create-home appuser
COPY helm/image/kafka /opt/goatq
RUN /opt/goatq/install /
COPY --from=build /out/directories/ /
COPY --from=build /out/goatq* /usr/local/bin/
ENV BASH_ENV=/opt/goatq/bash_env.sh
USER 1000:1000
VOLUME /var/lib/goatq
EXPOSE 9092
STOPSIGNAL SIGTERM
CMD ["/etc/kafka/docker/run"]

# The last stage is the default target.
FROM $GOATQ_BASE AS goatq
LABEL org.opencontainers.image.title="goatQ" \
      org.opencontainers.image.description="A log broker that speaks the Kafka protocol" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/directories/ /
COPY --from=build /out/goatq* /usr/local/bin/
USER 65532:65532
VOLUME /var/lib/goatq
EXPOSE 9092 9644
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/goatq"]
CMD ["serve", "--image-defaults"]
