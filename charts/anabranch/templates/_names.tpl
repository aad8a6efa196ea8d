{{/* Names and labels. */}}

{{- define "anabranch.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "anabranch.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "anabranch.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "anabranch.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "anabranch.service" -}}
{{- default (include "anabranch.fullname" .) .Values.service.name -}}
{{- end -}}

{{- define "anabranch.credentials" -}}
{{- include "anabranch.fullname" . }}-credentials
{{- end -}}

{{/* Annotations and labels of an object: (list . "gateway"), or (list . "gateway" ANNOTATIONS). More labels can follow. */}}
{{- define "anabranch.metadata" -}}
{{- $own := slice . 2 | first | default dict -}}
{{- with mergeOverwrite (dict) ((index . 0).Values.commonAnnotations | default dict) $own -}}
annotations:
  {{- toYaml . | nindent 2 }}
{{ end -}}
labels:
  {{- include "anabranch.labels" . | nindent 2 }}
{{- end -}}

{{/* What the gateways add to the objects that they create, as JSON. Empty if there is nothing. */}}
{{- define "anabranch.commonMetadata" -}}
{{- if or .Values.commonLabels .Values.commonAnnotations -}}
{{- dict "labels" (.Values.commonLabels | default dict) "annotations" (.Values.commonAnnotations | default dict) | toJson -}}
{{- end -}}
{{- end -}}

{{/* Labels of an object: (list . "gateway"). "anabranch.selector" has the labels that never change. */}}
{{- define "anabranch.labels" -}}
{{- $top := index . 0 -}}
helm.sh/chart: {{ printf "%s-%s" $top.Chart.Name $top.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/version: {{ $top.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $top.Release.Service }}
app.kubernetes.io/part-of: anabranch
{{ include "anabranch.selector" . }}
{{- with $top.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "anabranch.selector" -}}
{{- $top := index . 0 -}}
app.kubernetes.io/name: {{ include "anabranch.name" $top }}
app.kubernetes.io/instance: {{ $top.Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end -}}

{{/* Labels of pods. They do not contain the version of the chart, so a new chart with the same image restarts no pods. */}}
{{- define "anabranch.podLabels" -}}
{{- $top := index . 0 -}}
app.kubernetes.io/part-of: anabranch
{{ include "anabranch.selector" . }}
{{- with $top.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "anabranch.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}
