# Tries a cluster on one machine. cluster/compose.yaml is the file for production.
# It starts three seed hosts, which are voters, and any number of additional hosts:
#   docker-compose -f deploy/compose.yaml up -d --build
#   docker-compose -f deploy/compose.yaml up -d --scale agent=5
# Works with Compose 1.29 and 2. To run your own actors, set ODEON_IMAGE to an existing image and ODEON_WORKER to the
# path of your program in it. docker/worker.Dockerfile builds such an image. With ODEON_WORKER=off, the agents start without a
# worker and wait for `odeon deploy`.
x-agent: &agent
  image: ${ODEON_IMAGE:-odeon}
  init: true
  restart: unless-stopped
  stop_grace_period: 20s
  environment:
    RUST_LOG: ${RUST_LOG:-info}
    ODEON_AGENT: /var/lib/odeon/agent.sock
    POLL_ARCHIVE: /var/lib/odeon/poll.sqlite
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck: &health
    test: ["CMD", "/odeon", "health"]
    interval: 2s
    timeout: 5s
    retries: 30

services:
  seed1:
    <<: *agent
    build:
      context: ..
      dockerfile: docker/Dockerfile
    hostname: seed1
    command:
      - agent
      - --name=seed1
      - --data=/var/lib/odeon
      - --bootstrap
      - --token-out=voter=/tokens/voter
      - --token-out=member=/member-tokens/member
      - --http=0.0.0.0:7480
      - --http-token-file=/var/lib/odeon/http-token
      - --capability=archive=true
      - --worker=${ODEON_WORKER:-/poll}
      - --worker-host=0.0.0.0
    volumes: ["seed1:/var/lib/odeon", "tokens:/tokens", "member-tokens:/member-tokens"]
    ports: ["127.0.0.1:${POLL_PORT:-8080}:8080", "127.0.0.1:${DASHBOARD_PORT:-7480}:7480"]

  seed2:
    <<: *agent
    hostname: seed2
    command: &seed
      - agent
      - --data=/var/lib/odeon
      - --join=seed1:7400,seed2:7400,seed3:7400
      - --token-file=/tokens/voter
      - --worker=${ODEON_WORKER:-/poll}
      - --worker-host=0.0.0.0
    volumes: ["seed2:/var/lib/odeon", "tokens:/tokens:ro"]
    depends_on: [seed1]

  seed3:
    <<: *agent
    hostname: seed3
    command: *seed
    volumes: ["seed3:/var/lib/odeon", "tokens:/tokens:ro"]
    depends_on: [seed1]

  # Additional hosts. They have no data volume, so each new container joins as a new member.
  agent:
    <<: *agent
    command:
      - agent
      - --data=/var/lib/odeon
      - --join=seed1:7400,seed2:7400,seed3:7400
      - --token-file=/member-tokens/member
      - --leave-on-stop
      - --worker=${ODEON_WORKER:-/poll}
      - --worker-host=0.0.0.0
    volumes: ["member-tokens:/member-tokens:ro"]
    depends_on: [seed1]

volumes:
  seed1:
  seed2:
  seed3:
  tokens:
  member-tokens:
