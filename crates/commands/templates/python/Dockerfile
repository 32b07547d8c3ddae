# Adds Odeon's agent and this program to a Python image. README.md has the commands that fill `.build`.
ARG PYTHON_IMAGE=python:{{python}}-slim
FROM ${PYTHON_IMAGE}
RUN install -d -o 65532 -g 65532 /tokens /backups /var/lib/odeon \
 && printf '#!/bin/sh\nODEON_UNPACK_DIR=/tmp/worker/unpacked exec python3 -I /app.bundle "$@"\n' >/worker \
 && chmod 755 /worker
COPY --chown=65532:65532 .build/odeon .build/app.bundle /
ENV ODEON_AGENT=/var/lib/odeon/agent.sock
USER 65532:65532
ENTRYPOINT ["/odeon"]
CMD ["agent", "--data", "/var/lib/odeon"]
