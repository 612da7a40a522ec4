apiVersion: v2
name: portcullis
description: A clustered authentication store for MQTT brokers
type: application
# Both are the version of Cargo.toml.
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.28.0-0"
