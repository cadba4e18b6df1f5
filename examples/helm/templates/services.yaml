# Clients connect here, and reach only the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "exdbsql.labels" . | nindent 4 }}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "exdbsql.labels" . | nindent 4 }}
  ports:
    - {name: sql, port: 5432, targetPort: sql}
---
# The pods must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "exdbsql.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "exdbsql.labels" . | nindent 4 }}
  ports:
    - {name: cluster, port: 5600}
    - {name: http, port: 5700}
