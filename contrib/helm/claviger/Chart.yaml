apiVersion: v2
name: claviger
description: A secured key-value service with the API of etcd v3
type: application
version: 3.1.0
appVersion: 3.1.0
kubeVersion: ">= 1.25.0-0"
