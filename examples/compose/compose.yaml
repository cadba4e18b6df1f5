# Three nodes behind HAProxy, on one machine. docs/guide/containers.md describes their use.
name: exdbsql

x-environment: &environment
  POSTGRES_USER: ${POSTGRES_USER:-postgres}
  POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
  POSTGRES_DB: ${POSTGRES_DB:-}
  EXDBSQL_CLUSTER_JOIN: db1,db2,db3
  EXDBSQL_CLUSTER_SECRET: ${EXDBSQL_CLUSTER_SECRET:?set it in .env to 16 or more random characters}
  # The traffic stays on this machine. Otherwise mount certificates, and set EXDBSQL_CLUSTER_CERTS instead.
  EXDBSQL_CLUSTER_NO_TLS: "true"
  # The delay covers HAProxy's checks. The timeout must exceed the lifetime of the applications' connections.
  EXDBSQL_SHUTDOWN_DELAY: "5"
  EXDBSQL_SHUTDOWN_TIMEOUT: "15"
  # For `docker compose exec db1 psql`.
  PGUSER: exdb
  PGPASSWORD: ${POSTGRES_PASSWORD}

x-node: &node
  image: exdbsql
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: 2g
  read_only: true
  # This is memory. The large temporary files are on the volume.
  tmpfs: ["/tmp:size=64m"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  db1:
    <<: *node
    environment: {<<: *environment, EXDBSQL_CLUSTER_ADVERTISE: db1}
    volumes: ["db1:/var/lib/exdbsql", "./initdb.d:/docker-entrypoint-initdb.d:ro"]
  db2:
    <<: *node
    environment: {<<: *environment, EXDBSQL_CLUSTER_ADVERTISE: db2}
    volumes: ["db2:/var/lib/exdbsql", "./initdb.d:/docker-entrypoint-initdb.d:ro"]
  db3:
    <<: *node
    environment: {<<: *environment, EXDBSQL_CLUSTER_ADVERTISE: db3}
    volumes: ["db3:/var/lib/exdbsql", "./initdb.d:/docker-entrypoint-initdb.d:ro"]

  # Other services connect to db:5432.
  db:
    image: haproxy:lts
    command: [haproxy, -db, -f, /usr/local/etc/haproxy/haproxy.cfg]
    init: true
    stop_signal: SIGTERM
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    ports: ["127.0.0.1:5432:5432"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]

volumes:
  db1:
  db2:
  db3:
