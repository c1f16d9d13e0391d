apiVersion: v2
name: veena
description: A scriptable metadata control plane for clusters that own partitioned data
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.25.0-0"
