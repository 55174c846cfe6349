apiVersion: v2
name: orama
description: A self-hosted serverless platform for WebAssembly functions, on a single node or a cluster.
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.27.0-0"
keywords: [serverless, webassembly, functions]
