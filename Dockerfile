# The image has the binary of the release, the certificates of public authorities, and a user. It has no shell.
#
#     docker build --tag registry.example.org/conclave:0.7.0 .
#
# With "--target clouds" it has conclave-keeper, too, which unseals nodes by the key services of clouds.

FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ARG TARGETARCH
ENV GOCACHE=/cache/build GOMODCACHE=/cache/mod
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/cache \
    go run ./scripts/release -platforms "linux/${TARGETARCH}" -binary /image/usr/bin/conclave
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt && \
    install -D -m 644 LICENSE /image/usr/share/doc/conclave/LICENSE && \
    echo 'conclave:x:65532:65532::/var/lib/conclave:/nonexistent' >/image/etc/passwd && \
    echo 'conclave:x:65532:' >/image/etc/group && \
    install -d -m 1777 /image/tmp && \
    install -d -m 700 -o 65532 -g 65532 /image/var/lib/conclave

FROM build AS keeper
ARG TARGETARCH
RUN --mount=type=cache,target=/cache \
    CGO_ENABLED=0 GOARCH="${TARGETARCH}" go -C cmd/conclave-keeper build -trimpath -ldflags='-s -w' -o /conclave-keeper .

FROM scratch AS plain
LABEL org.opencontainers.image.title="Conclave" org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/conclave-secrets/conclave"
COPY --from=build /image/ /
# A number, so that Kubernetes can see that it is not root.
USER 65532:65532
ENV PATH=/usr/bin
# Vault's API, replication, discovery, gRPC
EXPOSE 8200 8201 8202 8202/udp 8210
ENTRYPOINT ["/usr/bin/conclave"]
CMD ["--help"]

FROM plain AS clouds
COPY --from=keeper /conclave-keeper /usr/bin/

# The last stage is the default.
FROM plain
