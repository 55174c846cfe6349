apiVersion: v2
name: orama
description: Self-hosted serverless functions in WebAssembly, on one node or a cluster of several.
type: application
version: 0.2.10
appVersion: "0.2.10"
kubeVersion: ">=1.27.0-0"
keywords: [serverless, webassembly, functions]
