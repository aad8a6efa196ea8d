{{- /* The operator creates shard pods for the author of a DataStream or a ShardPool, so their settings need the same permissions as
       those of a function. Only what a request adds or changes is checked: a team can edit a stream whose pods someone else has
       configured, and can apply a stored manifest again. Gateways read the ConfigMap and the Secrets of a format for its author, so a
       new or changed format needs `get` on them. */ -}}
{{- if include "anabranch.checksPipes" . }}
{{- $name := printf "%s-%s-shard-pods" .Release.Namespace (include "anabranch.fullname" .) }}
{{- $here := "namespace(request.namespace)" }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "anabranch.metadata" (list . "shard") | nindent 2 }}
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    objectSelector: {}
    resourceRules:
      - {apiGroups: [anabranch.dev], apiVersions: ["*"], resources: [datastreams, shardpools], operations: [CREATE, UPDATE], scope: Namespaced}
  matchConditions:
    # The operator and whoever installs the chart may create StatefulSets, and thus any pod.
    - name: configures-pods-but-may-not-create-them
      expression: >-
        (request.resource.resource == 'shardpools' || dyn(object).?spec.?podTemplate.hasValue() || dyn(object).?spec.?format.hasValue())
        && !authorizer.group('apps').resource('statefulsets').{{ $here }}.check('create').allowed()
        && !authorizer.group('').resource('pods').{{ $here }}.check('create').allowed()
  variables:
    {{- range $variable, $object := dict "pod" "object" "stored" "oldObject" }}
    - name: {{ $variable }}
      expression: >-
        {{ $object }} == null ? dyn({})
        : request.resource.resource == 'shardpools' ? dyn({{ $object }}).?spec.orValue({}) : dyn({{ $object }}).?spec.?podTemplate.orValue({})
    {{- end }}
    - name: changed
      expression: >-
        variables.pod.filter(field, !(field in variables.stored && variables.pod[field] == variables.stored[field])).map(field, string(field))
    # Fields that are added later need the permission too.
    - name: podFields
      expression: >-
        variables.changed.filter(field, !(field in ['replicas', 'minReplicas', 'maxReplicas', 'disruptionBudget', 'storage', 'resources',
        'shardsPerPod', 'topologySpread', 'onePodPerNode', 'requiredZones', 'serviceAccountName', 'imagePullSecrets', 'volumes',
        'volumeMounts', 'nodeSelector', 'affinity']))
    {{- range list "volumes" "imagePullSecrets" }}
    - name: {{ . }}
      expression: variables.pod.?{{ . }}.orValue([]).filter(it, !(it in variables.stored.?{{ . }}.orValue([])))
    {{- end }}
    - name: format
      expression: >-
        oldObject != null && dyn(object).?spec.?format == dyn(oldObject).?spec.?format ? dyn({}) : dyn(object).?spec.?format.orValue({})
    - name: secrets
      expression: >-
        variables.volumes.map(it, string(it.?secret.secretName.orValue(''))) + variables.imagePullSecrets.map(it, string(it.name))
        + [string(variables.format.?registry.?credentials.orValue('')), string(variables.format.?registry.?tls.?ca.?name.orValue('')),
        string(variables.format.?registry.?tls.?clientCertificate.orValue(''))]
    - name: configMaps
      expression: variables.volumes.map(it, string(it.?configMap.name.orValue(''))) + [string(variables.format.?schemas.orValue(''))]
    {{- include "anabranch.usedObjectVariables" . | nindent 4 }}
  validations:
    - reason: Forbidden
      expression: size(variables.podFields) == 0
      messageExpression: >-
        'the manifest sets ' + string(variables.podFields[0]) + ' of shard pods: you need `create` on pods'
    - reason: Forbidden
      expression: >-
        !('serviceAccountName' in variables.changed)
        || authorizer.group('').resource('serviceaccounts').subresource('token').{{ $here }}.name(variables.pod.serviceAccountName).check('create').allowed()
      messageExpression: >-
        'the shard pods run as ' + string(variables.pod.serviceAccountName) + ': you need `create` on serviceaccounts/token with this name, or on pods'
    {{- include "anabranch.usedObjectValidations" "the manifest" | nindent 4 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "anabranch.metadata" (list . "shard") | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
