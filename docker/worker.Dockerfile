# Builds your actor crate from source and adds it to Odeon's image. You can copy this file anywhere. Usage:
#   docker build -f worker.Dockerfile --build-arg PROGRAM=yours -t yours PATH/OF/YOUR/CRATE
#   ODEON_IMAGE=yours ODEON_WORKER=/worker docker-compose -f deploy/compose.yaml up -d
ARG BUILD_BASE=rust:1.100-bookworm
ARG ODEON=odeon

FROM ${BUILD_BASE} AS build
ARG PROGRAM
WORKDIR /src
COPY . .
# Link statically, because the image has no shared libraries.
RUN cargo rustc --release --bin "$PROGRAM" -- -C target-feature=+crt-static && cp "target/release/$PROGRAM" /worker

FROM ${ODEON}
COPY --from=build /worker /worker
