{{- if not .Values.existingSecret }}
{{- range $key := list "password" "clusterSecret" }}
{{- $value := required (printf "set existingSecret, or else password and clusterSecret; %s is empty" $key) (get $.Values $key) }}
{{- if not (kindIs "string" $value) }}{{ fail (printf "%s must be a string; quote it, or use --set-string" $key) }}{{ end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "exdbsql.secret" . }}
  labels: {{- include "exdbsql.labels" . | nindent 4 }}
data:
  password: {{ .Values.password | b64enc | quote }}
  cluster-secret: {{ .Values.clusterSecret | b64enc | quote }}
{{- end }}
