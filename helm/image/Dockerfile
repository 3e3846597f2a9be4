# A small image: the binary on a distroless base, no shell, not root.
#
#   docker build -f helm/image/Dockerfile -t goatq .
#   docker run -p 9092:9092 goatq                       for clients on this machine
#
# `docker buildx build --platform linux/amd64,linux/arm64 ...` builds both architectures, with a cross compiler.
FROM --platform=$BUILDPLATFORM rust:1.95-bookworm AS build
ARG TARGETARCH
WORKDIR /src
COPY . .
# The build context has no .git. For `goatq version`, pass --build-arg SOURCE_COMMIT=$(git rev-parse HEAD).
ARG SOURCE_COMMIT
RUN ARCH=$TARGETARCH packaging/binary /out/goatq && mkdir /out/data
# Where compose files for Kafka mount their volumes. A new volume takes the owner and mode of its mount point.
RUN cd /out && mkdir -p kafka/data bitnami/kafka/data tmp/kafka-logs tmp/kraft-combined-logs \
    && chmod -R 1777 kafka bitnami tmp

FROM gcr.io/distroless/cc-debian12:nonroot
LABEL org.opencontainers.image.title="goatQ" \
      org.opencontainers.image.description="A log broker that speaks the Kafka protocol" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/goatq /usr/local/bin/goatq
COPY --from=build --chown=65532:65532 /out/data /var/lib/goatq
COPY --from=build --chown=65532:65532 /out/kafka /var/lib/kafka
COPY --from=build --chown=65532:65532 /out/bitnami /bitnami
COPY --from=build --chown=65532:65532 /out/tmp /tmp
USER 65532:65532
VOLUME /var/lib/goatq
EXPOSE 9092 9644
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/goatq"]
CMD ["serve", "--image-defaults"]
