apiVersion: v2
name: exdbsql
description: An exdbsql cluster, in which every node accepts reads and writes
version: 0.1.0
kubeVersion: ">=1.25.0-0"
