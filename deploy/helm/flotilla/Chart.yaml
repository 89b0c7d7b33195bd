apiVersion: v2
name: flotilla
description: A replicated log and work queue with gRPC and Kafka listeners
type: application
version: 0.5.0-dev
appVersion: 0.5.0-dev
kubeVersion: ">=1.27.0-0"
