# Three nodes that form a cluster by themselves: docker compose up -d
# See ../../docs/install-docker.md.

x-container: &container
  image: ${PORTCULLIS_IMAGE:-portcullis}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-environment: &environment
  PORTCULLIS__CLUSTER__INITIAL_NODES__1: node1:7601
  PORTCULLIS__CLUSTER__INITIAL_NODES__2: node2:7601
  PORTCULLIS__CLUSTER__INITIAL_NODES__3: node3:7601
  PORTCULLIS__CLUSTER__SECRET_FILE: /run/secrets/portcullis/cluster
  PORTCULLIS__ADMIN__FIRST_KEY_FILE: /run/secrets/portcullis/admin
  # For commands that run with `docker compose exec`.
  PORTCULLIS_API_KEY_FILE: /run/secrets/portcullis/admin
  # The ports are published to this machine only. Set up TLS before you publish them to others.
  PORTCULLIS__API__ALLOW_PLAIN_TEXT: "true"
  PORTCULLIS__HTTP__ALLOW_PLAIN_TEXT: "true"
  PORTCULLIS__ADAPTERS__ALLOW_PLAIN_TEXT: "true"

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 15s
  depends_on: { secrets: { condition: service_completed_successfully } }
  healthcheck: { test: [CMD, portcullis, health], interval: 5s, timeout: 3s, start_period: 5m }

services:
  secrets:
    <<: *container
    command: secrets create /run/secrets/portcullis
    network_mode: none
    volumes: ["secrets:/run/secrets/portcullis"]

  node1:
    <<: *node
    hostname: node1
    volumes: ["node1:/var/lib/portcullis", "secrets:/run/secrets/portcullis:ro"]
    ports: ["${PORTCULLIS_IP:-127.0.0.1}:7600:7600", "${PORTCULLIS_IP:-127.0.0.1}:7602-7603:7602-7603"]
    environment:
      <<: *environment
      PORTCULLIS__HTTP__ADVERTISE: ${PORTCULLIS_IP:-127.0.0.1}:7602

  node2:
    <<: *node
    hostname: node2
    volumes: ["node2:/var/lib/portcullis", "secrets:/run/secrets/portcullis:ro"]
    ports: ["${PORTCULLIS_IP:-127.0.0.1}:7610:7600", "${PORTCULLIS_IP:-127.0.0.1}:7612-7613:7602-7603"]
    environment:
      <<: *environment
      PORTCULLIS__HTTP__ADVERTISE: ${PORTCULLIS_IP:-127.0.0.1}:7612

  node3:
    <<: *node
    hostname: node3
    volumes: ["node3:/var/lib/portcullis", "secrets:/run/secrets/portcullis:ro"]
    ports: ["${PORTCULLIS_IP:-127.0.0.1}:7620:7600", "${PORTCULLIS_IP:-127.0.0.1}:7622-7623:7602-7603"]
    environment:
      <<: *environment
      PORTCULLIS__HTTP__ADVERTISE: ${PORTCULLIS_IP:-127.0.0.1}:7622

  # An example of a node that joins later. It starts only if you name it.
  node4:
    <<: *node
    profiles: [extra]
    hostname: node4
    command: serve --join node1:7601 --join-token-file /run/secrets/token
    volumes: ["node4:/var/lib/portcullis", "secrets:/run/secrets/portcullis:ro", "./join/token:/run/secrets/token:ro"]
    environment: *environment

  # An example of a broker. It starts only if you name it, and needs a key: see mosquitto.example.conf.
  mosquitto:
    <<: *container
    image: ${PORTCULLIS_MOSQUITTO_IMAGE:-portcullis-mosquitto}
    profiles: [mosquitto]
    restart: unless-stopped
    volumes: ["./mosquitto.conf:/etc/mosquitto/mosquitto.conf:ro"]
    ports: ["${PORTCULLIS_IP:-127.0.0.1}:1883:1883"]

volumes: { secrets: {}, node1: {}, node2: {}, node3: {}, node4: {} }
