"""The HTTP port of a node: metrics, health checks and the status page."""
