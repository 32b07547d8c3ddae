# One host of a cluster. Every machine has this same file, the same folder `secrets`, and its own `.env`:
#   ODEON_IMAGE=shop:1
#   ODEON_JOIN=10.0.0.1,10.0.0.2,10.0.0.3
#   ODEON_NAME=h1
#   ODEON_ADDRESS=10.0.0.1
# The page "A production cluster" in Odeon's manual has all steps.
services:
  agent:
    image: ${ODEON_IMAGE:?Set it in .env to your image}
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
    # The agent binds the private address itself. If that address appears late at boot, Docker restarts the agent until it can.
    # Docker would not retry a published port, and its rules for those come before most firewalls.
    network_mode: host
    # Any other setting of the agent, and any variable for your worker, can go there too.
    env_file: .env
    environment:
      ODEON_NAME: ${ODEON_NAME:?Set it in .env to a name that no other machine has}
      ODEON_LISTEN: ${ODEON_ADDRESS:?Set it in .env to the private IP address of this machine}:7400
      ODEON_JOIN: ${ODEON_JOIN:?Set it in .env to the addresses of the seeds}
      ODEON_EXPECT: ${ODEON_EXPECT:-3}
      ODEON_SECRET_FILE: /secrets/cluster
      ODEON_DATA: /var/lib/odeon
      ODEON_WORKER: ${ODEON_WORKER:-/worker}
      ODEON_HTTP: ${ODEON_ADDRESS}:7480
      ODEON_HTTP_CERT: ${ODEON_HTTP_CERT:-/secrets/cert.pem}
      ODEON_HTTP_KEY: ${ODEON_HTTP_KEY:-/secrets/key.pem}
      ODEON_HTTP_TOKEN_FILE: /secrets/http-token
      ODEON_HTTP_READ_TOKEN_FILE: /secrets/read-token
      ODEON_BACKUP_EVERY: ${ODEON_BACKUP_EVERY-1h}
      ODEON_BACKUP_TO: ${ODEON_BACKUP_TO-/backups}
      ODEON_STOP_DELAY: ${ODEON_STOP_DELAY:-5s}
    volumes:
      - data:/var/lib/odeon
      - backups:/backups
      - ./secrets:/secrets:ro
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging:
      driver: json-file
      options: { max-size: 20m, max-file: "5" }
    healthcheck:
      test: ["CMD", "/odeon", "health"]
      interval: 5s
      timeout: 5s
      start_period: 2m

volumes:
  data:
  backups:
