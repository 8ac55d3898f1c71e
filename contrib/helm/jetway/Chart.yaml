apiVersion: v2
name: jetway
description: A load balancer for multi-tenant applications. It finds your pods by itself.
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"     # the pause before a pod ends (preStop.sleep)
