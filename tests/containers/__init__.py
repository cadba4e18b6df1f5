"""Runs the Dockerfile, the Compose file and the Helm chart without a container engine (`make test-containers`).

The programs that read these files are real: docker-compose, helm, kubectl, and Kubernetes' API server and controllers.
The modules here stand in for the engine, the kubelet, kube-proxy and the name server. They set no limit on memory.
"""
