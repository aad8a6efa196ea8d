{{/* The port of a URL, or the default port of its scheme. */}}
{{- define "anabranch.portOfUrl" -}}
{{- $url := urlParse . -}}
{{- $port := regexFind ":[0-9]+$" $url.host | trimPrefix ":" -}}
{{- $port | default (eq $url.scheme "https" | ternary "443" "80") -}}
{{- end -}}

{{/* Egress of every pod: DNS, the Kubernetes API, and the rules of the values. */}}
{{- define "anabranch.egress" -}}
- ports:
    {{- range .Values.networkPolicy.dnsPorts | default (list 53 5353) }}
    - {port: {{ . }}, protocol: UDP}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
- ports:
    {{- range .Values.networkPolicy.apiServerPorts }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
{{- with .Values.networkPolicy.extraEgress }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Ingress to the admin port, and to more ports for the same peers: (list . "console"). */}}
{{- define "anabranch.adminIngress" -}}
{{- $top := first . -}}
- ports:
    {{- range prepend (rest .) "admin" | compact }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
  {{- with $top.Values.networkPolicy.monitoring }}
  from:
    {{- toYaml . | nindent 4 }}
    {{- if $top.Values.prometheus.install }}
    - podSelector:
        matchLabels:
          {{- include "anabranch.selector" (list $top "prometheus") | nindent 10 }}
    {{- end }}
  {{- end }}
{{- end -}}
