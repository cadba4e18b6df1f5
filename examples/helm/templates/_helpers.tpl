{{- define "exdbsql.labels" -}}
app.kubernetes.io/name: exdbsql
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The domain of the pods. */}}
{{- define "exdbsql.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "exdbsql.secret" -}}
{{ .Values.existingSecret | default (printf "%s-credentials" .Release.Name) | quote }}
{{- end }}
