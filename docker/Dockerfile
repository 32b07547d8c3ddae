# Builds Odeon and the poll example from source. Works with the legacy builder and with BuildKit.
#   docker build -f docker/Dockerfile -t odeon .
# To use other base images, pass --build-arg BUILD_BASE=… --build-arg RUN_BASE=…
ARG BUILD_BASE=rust:1.100-bookworm
ARG RUN_BASE=scratch

FROM ${BUILD_BASE} AS build
WORKDIR /src
COPY . .
# Link statically, so that the image needs no shared libraries.
RUN cargo rustc --profile dist -p odeon-cli --bin odeon -- -C target-feature=+crt-static \
 && cargo rustc --profile dist -p poll --bin poll -- -C target-feature=+crt-static \
 && mkdir -p /out/empty && cp target/dist/odeon target/dist/poll /out/

FROM ${RUN_BASE}
COPY --from=build /out/odeon /out/poll /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /out/empty /tmp
COPY --from=build --chown=65532:65532 /out/empty /tokens
COPY --from=build --chown=65532:65532 /out/empty /member-tokens
COPY --from=build --chown=65532:65532 /out/empty /backups
COPY --from=build --chown=65532:65532 /out/empty /var/lib/odeon
ENV ODEON_AGENT=/var/lib/odeon/agent.sock
USER 65532:65532
EXPOSE 7400/udp 7480/tcp 8080/tcp
ENTRYPOINT ["/odeon"]
CMD ["agent", "--data", "/var/lib/odeon"]
