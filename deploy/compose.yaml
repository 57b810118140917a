# A three-member petcd cluster with authentication: see docs/operating/containers.md.
#
#     (umask 077; set -C; echo "ETCD_ROOT_PASSWORD=$(openssl rand -hex 16)" > .env)    (once)
#     docker compose up --detach --wait
#
# The members bootstrap a cluster only if all three run and none has data.
name: petcd

x-member: &member
  image: petcd
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    # Unlike `etcdctl endpoint health`, /readyz needs no credentials.
    # Not CMD, because Podman's Docker API splits the arguments of CMD at spaces.
    test:
      - CMD-SHELL
      - python -Ic 'import urllib.request as r; r.build_opener(r.ProxyHandler({})).open("http://localhost:2379/readyz")'
    interval: 10s
    timeout: 10s
    start_period: 60s

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_JOIN: http://petcd-0:2379,http://petcd-1:2379,http://petcd-2:2379
  ETCD_BOOTSTRAP_EXPECT: "3"
  # Enables authentication in a new cluster. An existing cluster is never changed.
  ETCD_ROOT_PASSWORD: ${ETCD_ROOT_PASSWORD:?set the root password in the file .env}

services:
  petcd-0:
    <<: *member
    build: { context: .., dockerfile: Containerfile } # builds the image of all three members
    environment:
      <<: *settings
      ETCD_NAME: petcd-0
      ETCD_ADVERTISE_CLIENT_URLS: http://petcd-0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://petcd-0:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-0:/var/lib/etcd"]
  petcd-1:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: petcd-1
      ETCD_ADVERTISE_CLIENT_URLS: http://petcd-1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://petcd-1:2380
    ports: ["127.0.0.1:12379:2379"]
    volumes: ["data-1:/var/lib/etcd"]
  petcd-2:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: petcd-2
      ETCD_ADVERTISE_CLIENT_URLS: http://petcd-2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://petcd-2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["data-2:/var/lib/etcd"]

volumes:
  data-0:
  data-1:
  data-2:
