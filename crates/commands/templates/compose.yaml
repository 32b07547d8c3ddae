# A cluster of three hosts. h1 forms it, and writes the token with which the others join to a shared volume.
x-host: &host
  build:
    context: .
    args:
      {{base}}
  init: true
  restart: on-failure
  stop_grace_period: 20s
  environment:
    ODEON_AGENT: /var/lib/odeon/agent.sock
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: ["CMD", "/odeon", "health"]
    interval: 2s
    timeout: 5s
    retries: 30

services:
  h1:
    <<: *host
    hostname: h1
    ports: ["127.0.0.1:{{port}}:{{port}}"]
    command: agent --data /var/lib/odeon --worker /worker --worker-host 0.0.0.0 --bootstrap --token-out voter=/tokens/voter
    volumes: ["h1:/var/lib/odeon", "tokens:/tokens"]

  h2:
    <<: *host
    hostname: h2
    ports: ["127.0.0.2:{{port}}:{{port}}"]
    command: &join agent --data /var/lib/odeon --worker /worker --worker-host 0.0.0.0 --join h1:7400,h2:7400,h3:7400 --token-file /tokens/voter
    volumes: ["h2:/var/lib/odeon", "tokens:/tokens:ro"]
    depends_on: [h1]

  h3:
    <<: *host
    hostname: h3
    ports: ["127.0.0.3:{{port}}:{{port}}"]
    command: *join
    volumes: ["h3:/var/lib/odeon", "tokens:/tokens:ro"]
    depends_on: [h1]

volumes:
  h1:
  h2:
  h3:
  tokens:
