apiVersion: v2
name: petcd
description: An etcd-compatible cluster with peer TLS, authentication and continuous backup
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.28.0-0"
keywords: [etcd, key-value, raft]
