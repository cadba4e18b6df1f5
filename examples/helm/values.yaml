# Required: the image that you have built from the Dockerfile, with its tag.
image: ""
imagePullSecrets: []

# The first three pods found the cluster. Further ones join it.
replicas: 3

# POSTGRES_USER and POSTGRES_DB. They and the scripts apply only to a new cluster.
user: postgres
database: ""
# The name of a ConfigMap with the files of /docker-entrypoint-initdb.d.
initdbConfigMap: ""

# Required: the name of a Secret with the keys `password` and `cluster-secret`, or else the two values.
existingSecret: ""
password: ""
clusterSecret: ""

tls:
  enabled: true
  # Required with TLS: the name of a Secret with ca.crt, and with tls.crt and tls.key or node.crt and node.key.
  # The certificate must cover *.RELEASE-nodes.NAMESPACE.svc.CLUSTER-DOMAIN, and the names that clients use.
  existingSecret: ""
clusterDomain: cluster.local

storage:
  size: 10Gi
  className: ""

# A node sizes its caches by the limit.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Seconds. The delay must exceed the Service's lag, and the timeout the lifetime of the applications' connections.
shutdown:
  delay: 5
  timeout: 15

# Pods spread over zones and machines. DoNotSchedule leaves a pod pending if it cannot spread over the zones.
whenUnsatisfiable: ScheduleAnyway
nodeSelector: {}
tolerations: []

# Further variables, as in a container: [{name: EXDBSQL_LOG_FORMAT, value: json}]
env: []
