apiVersion: v2
name: strongroom
description: A key management service with the interface of AWS KMS
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.29.0-0"
