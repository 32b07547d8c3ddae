# Adds this program to Odeon's image. README.md has the commands that build both.
ARG ODEON_IMAGE=odeon
FROM ${ODEON_IMAGE}
COPY target/static/release/{{name}} /worker
