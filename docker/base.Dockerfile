# The base for your own images, with the agent as its only program. `deploy/release.sh` builds it from `dist/image`. Use it like this:
#   FROM odeon
#   COPY yours /worker
FROM scratch
COPY odeon /
COPY ca-certificates.crt /etc/ssl/certs/
COPY --chown=65532:65532 empty /tmp
COPY --chown=65532:65532 empty /tokens
COPY --chown=65532:65532 empty /member-tokens
COPY --chown=65532:65532 empty /backups
COPY --chown=65532:65532 empty /var/lib/odeon
ENV ODEON_AGENT=/var/lib/odeon/agent.sock
USER 65532:65532
EXPOSE 7400/udp 7480/tcp
ENTRYPOINT ["/odeon"]
CMD ["agent", "--data", "/var/lib/odeon"]
