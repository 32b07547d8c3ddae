# An agent with a Python interpreter, for hosts that run what `odeon deploy app.py` sends. Build the image `odeon` first.
#   docker build -t odeon-python - < docker/python.Dockerfile
# Use the Python version that you deploy with: --build-arg PYTHON_BASE=python:3.13-slim
ARG ODEON=odeon
ARG PYTHON_BASE=python:3.12-slim

FROM ${ODEON} AS agent

FROM ${PYTHON_BASE}
COPY --from=agent /odeon /odeon
RUN mkdir -p /tokens /member-tokens /backups /var/lib/odeon && chown 65532:65532 /tokens /member-tokens /backups /var/lib/odeon
ENV ODEON_AGENT=/var/lib/odeon/agent.sock
USER 65532:65532
EXPOSE 7400/udp 7480/tcp
ENTRYPOINT ["/odeon"]
CMD ["agent", "--data", "/var/lib/odeon"]
