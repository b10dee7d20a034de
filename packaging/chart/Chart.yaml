apiVersion: v2
name: jangada
description: A message broker for MQTT, HTTP and event streams that loses no acknowledged message
type: application
version: 2.0.0
appVersion: 2.0.0
kubeVersion: ">=1.27.0-0"
keywords: [mqtt, broker, sse, raft]
