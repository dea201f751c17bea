# A cluster of three replicas, a gateway and a shell, without Kubernetes. See
# raftudp/docs/guides/hosts/compose.md.
#
#   docker-compose -f deploy/compose.yaml up --detach --build
#   docker-compose -f deploy/compose.yaml exec client raftudp-shell
#
# With COMPOSE_PROFILES=etcd in the environment, it also serves etcd's API.
#
# All containers run on one machine. The data, the key and the marker are kept in volumes: `down`
# keeps them, `down --volumes` deletes them.
version: "3.4"

x-image: &image
  image: ${RAFTUDP_IMAGE:-raftudp/cliente:latest}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-replica: &replica
  <<: *image
  command: [raftudp, serve]
  restart: unless-stopped
  # Longer than RAFTUDP_STOP_TIMEOUT, so that a replica can hand over before it is killed.
  stop_grace_period: 15s
  depends_on:
    prepare:
      condition: service_completed_successfully

x-environment: &environment
  RAFTUDP_SERVERS: ss-0=ss-0:6000,ss-1=ss-1:6000,ss-2=ss-2:6000
  RAFTUDP_KEY_FILE: /shared/key
  RAFTUDP_MARKER: /shared/marker

x-replica-environment: &replica-environment
  <<: *environment
  RAFTUDP_LISTEN: "[::]:6000"
  RAFTUDP_HTTP: "[::]:8080"
  RAFTUDP_DATA_DIRECTORY: /data
  RAFTUDP_STOP_TIMEOUT: "5"
  # The replicas share the memory of one machine, and each needs up to 2.5 times this and 160 MiB.
  RAFTUDP_DATA_BYTES_MAXIMUM: ${RAFTUDP_DATA_BYTES_MAXIMUM:-1GiB}
  RAFTUDP_LOG_FORMAT: json

x-gateway: &gateway
  <<: *image
  environment:
    <<: *environment
    RAFTUDP_TOKEN_FILE: /shared/token
    RAFTUDP_LOG_FORMAT: json
  volumes: ["shared:/shared:ro"]
  depends_on:
    init:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 15s

services:
  # Creates the cluster key and the token once, derives the application key, and
  # gives the volumes to the user that the replicas run as.
  prepare:
    <<: *image
    build:
      context: ..
      target: cliente
      network: ${RAFTUDP_BUILD_NETWORK:-default}
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    command:
      - sh
      - -ec
      - |
        [ -s /shared/key ] || raftudp keygen /shared/key
        [ -s /shared/token ] || (umask 077; raftudp keygen | tail -n 1 > /shared/token)
        raftudp keygen --application --key-file /shared/key > /application/new
        mv /application/new /application/key
        chown 10001:10001 /shared /shared/key /shared/token /data/0 /data/1 /data/2
    volumes:
      - shared:/shared
      - application:/application
      - data-0:/data/0
      - data-1:/data/1
      - data-2:/data/2

  ss-0:
    <<: *replica
    environment:
      <<: *replica-environment
      RAFTUDP_NAME: ss-0
    volumes: [shared:/shared, data-0:/data]

  ss-1:
    <<: *replica
    environment:
      <<: *replica-environment
      RAFTUDP_NAME: ss-1
    volumes: [shared:/shared, data-1:/data]

  ss-2:
    <<: *replica
    environment:
      <<: *replica-environment
      RAFTUDP_NAME: ss-2
    volumes: [shared:/shared, data-2:/data]

  # Creates the cluster. Run again, it changes nothing.
  init:
    <<: *image
    command: [raftudp, init, --timeout, "300"]
    environment: *environment
    volumes: [shared:/shared]
    depends_on: [ss-0, ss-1, ss-2]

  # The HTTP gateway. Only this machine and the other containers reach it.
  raftudp-http:
    <<: *gateway
    command: [raftudp, http, --listen, "0.0.0.0:8080"]
    ports: ["127.0.0.1:${GATEWAY_PORT-8080}:8080"]

  # etcd's API, for the same callers. It starts only on request, because an etcd may have the port.
  raftudp-etcd:
    <<: *gateway
    profiles: [etcd]
    command: [raftudp, etcd, --listen, "0.0.0.0:2379"]
    ports: ["127.0.0.1:${ETCD_PORT-2379}:2379"]

  # For the shell and the administrative commands.
  client:
    <<: *image
    environment: *environment
    volumes: [shared:/shared]
    depends_on:
      init:
        condition: service_completed_successfully
    restart: unless-stopped

volumes:
  shared:
  # The application key, for your own containers.
  application:
  data-0:
  data-1:
  data-2:
