apiVersion: v2
name: flotilla
description: A replicated log and work queue with gRPC and Kafka listeners
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.27.0-0"
