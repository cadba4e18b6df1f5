{{- if lt (int .Values.replicas) 3 }}{{ fail "replicas must be at least 3, because three pods found the cluster" }}{{ end }}
{{- $domain := include "exdbsql.domain" . }}
{{- $name := .Release.Name }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "exdbsql.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready without the others.
  podManagementPolicy: Parallel
  # The Service must know a restarted pod before the next one leaves. Older controllers rely on shutdown.delay for that.
  minReadySeconds: 3
  selector:
    matchLabels: {{- include "exdbsql.labels" . | nindent 6 }}
  # Nothing in the template depends on `replicas`, so scaling restarts no pod.
  template:
    metadata:
      labels: {{- include "exdbsql.labels" . | nindent 8 }}
    spec:
      # Closing the database takes the remaining seconds.
      terminationGracePeriodSeconds: {{ addf .Values.shutdown.delay .Values.shutdown.timeout 10 | ceil | int }}
      # A Service named exdbsql would add variables that look like configuration keys.
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "topology.kubernetes.io/zone" .Values.whenUnsatisfiable "kubernetes.io/hostname" "ScheduleAnyway" }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $rule }}
          labelSelector:
            matchLabels: {{- include "exdbsql.labels" $ | nindent 14 }}
        {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: exdbsql
          image: {{ required "set image to the image that you have built from the Dockerfile" .Values.image | quote }}
          ports:
            - {name: sql, containerPort: 5500}
            - {name: cluster, containerPort: 5600}
            - {name: http, containerPort: 5700}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: EXDBSQL_CLUSTER_ADVERTISE
              value: $(POD_NAME).{{ $domain }}
            - name: EXDBSQL_CLUSTER_JOIN
              value: {{ $name }}-0.{{ $domain }},{{ $name }}-1.{{ $domain }},{{ $name }}-2.{{ $domain }}
            - name: EXDBSQL_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "exdbsql.secret" . }}, key: cluster-secret}}
            {{- if .Values.tls.enabled }}
            - {name: EXDBSQL_CLUSTER_CERTS, value: /etc/exdbsql/certs}
            {{- else }}
            - {name: EXDBSQL_CLUSTER_NO_TLS, value: "true"}
            {{- end }}
            - {name: EXDBSQL_SHUTDOWN_DELAY, value: {{ quote .Values.shutdown.delay }}}
            - {name: EXDBSQL_SHUTDOWN_TIMEOUT, value: {{ quote .Values.shutdown.timeout }}}
            - {name: POSTGRES_USER, value: {{ quote .Values.user }}}
            - {name: POSTGRES_DB, value: {{ quote .Values.database }}}
            - name: POSTGRES_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "exdbsql.secret" . }}, key: password}}
            # For `kubectl exec POD -- psql`.
            - {name: PGUSER, value: exdb}
            - {name: PGPASSWORD, value: $(POSTGRES_PASSWORD)}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          # The port is closed while a node waits for its name or ID, or replays its log. A restart would only delay it.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1000000000
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # /ready fails briefly on all nodes during an election.
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/exdbsql}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.enabled }}
            - {name: certs, mountPath: /etc/exdbsql/certs, readOnly: true}
            {{- end }}
            {{- if .Values.initdbConfigMap }}
            - {name: initdb, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if .Values.tls.enabled }}
        - name: certs
          secret:
            secretName: {{ required "set tls.existingSecret, or switch TLS off with tls.enabled=false" .Values.tls.existingSecret | quote }}
            defaultMode: 0440
        {{- end }}
        {{- if .Values.initdbConfigMap }}
        - {name: initdb, configMap: {name: {{ quote .Values.initdbConfigMap }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
