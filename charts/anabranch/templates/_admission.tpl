{{/* The parts of admission policies that check whether an author may read the Secrets and ConfigMaps that an object names. */}}

{{/* A check of a permission costs 350,000. An expression may cost 1,000,000 and a policy 10,000,000, so no loop can make them. */}}
{{- define "anabranch.checkedObjectsMax" -}}16{{- end -}}

{{/* They follow the variables `secrets` and `configMaps`, which are lists of names. */}}
{{- define "anabranch.usedObjectVariables" -}}
{{- $objectsMax := include "anabranch.checkedObjectsMax" . | int -}}
# The Secrets include the access keys, so this permission gives all streams too.
- name: readsAllSecrets
  expression: authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
- name: readsAllConfigMaps
  expression: authorizer.group('').resource('configmaps').namespace(request.namespace).check('get').allowed()
# Pairs of a resource and a name. Each further list lacks the first pair of the one before. Messages use them,
# and have no authorizer.
- name: unchecked0
  expression: >-
    variables.secrets.filter(name, name != '').map(name, ['secrets', string(name)])
    + variables.configMaps.filter(name, name != '').map(name, ['configmaps', string(name)])
{{- range until $objectsMax }}
- {name: unchecked{{ add1 . }}, expression: "variables.unchecked{{ . }}.filter(it, it != variables.unchecked{{ . }}[0])"}
{{- end }}
{{- end -}}

{{/* The argument is the subject of the messages, such as "the pipe". */}}
{{- define "anabranch.usedObjectValidations" -}}
{{- $objectsMax := include "anabranch.checkedObjectsMax" . | int -}}
- reason: Forbidden
  expression: >-
    variables.unchecked{{ $objectsMax }}.all(it, it[0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
  message: "{{ $ }} uses more than {{ $objectsMax }} Secrets and ConfigMaps: you need `get` on all of them in the namespace"
{{- range until $objectsMax }}
{{- $first := printf "variables.unchecked%d[0]" . }}
- reason: Forbidden
  expression: >-
    size(variables.unchecked{{ . }}) == 0 || ({{ $first }}[0] == 'secrets' ? variables.readsAllSecrets : variables.readsAllConfigMaps)
    || authorizer.group('').resource({{ $first }}[0]).namespace(request.namespace).name({{ $first }}[1]).check('get').allowed()
  messageExpression: "'{{ $ }} uses ' + {{ $first }}.join('/') + ': you need `get` on it'"
{{- end }}
{{- end -}}
