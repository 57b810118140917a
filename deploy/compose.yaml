# A three-member petcd cluster. Build the image first: see docs/operating/containers.md.
#
#     docker compose run --rm petcd-0 --bootstrap-only      (once, to create the cluster)
#     docker compose up --detach --wait
#
# No service ever bootstraps a cluster. A member without data waits until it can join the others.
name: petcd

x-member: &member
  image: petcd
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, etcdctl, --endpoints, "http://localhost:2379", endpoint, health]
    interval: 10s
    timeout: 10s
    start_period: 60s

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_JOIN: http://petcd-0:2379,http://petcd-1:2379,http://petcd-2:2379

services:
  petcd-0:
    <<: *member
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
