{{- /* Workers and functions act with more permissions than the author of a Pipe. So the API server admits a Pipe only if its
       author may use everything that it names. Stored Pipes are not checked again. */ -}}
{{- if include "anabranch.checksPipes" . }}
{{- $name := printf "%s-%s-pipes" .Release.Namespace (include "anabranch.fullname" .) }}
{{- $core := "authorizer.group('')" }}
{{- $worker := .Values.worker.serviceAccountName | default (printf "%s-worker" (include "anabranch.fullname" .)) }}
{{- $here := "namespace(request.namespace)" }}
{{- $records := printf "authorizer.group('anabranch.dev').resource('datastreams').subresource('records').%s" $here }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    objectSelector: {}
    resourceRules:
      - {apiGroups: [anabranch.dev], apiVersions: ["*"], resources: [pipes], operations: [CREATE, UPDATE], scope: Namespaced}
  matchConditions:
    - name: changes-more-than-metadata-and-paused
      expression: >-
        oldObject == null
        || dyn(oldObject.spec).exists(field, !(field in dyn(object.spec)))
        || dyn(object.spec).exists(field, field != 'paused'
        && !(field in dyn(oldObject.spec) && dyn(object.spec)[field] == dyn(oldObject.spec)[field]))
    {{- if include "anabranch.restores" . }}
    # The pipes of a backup were admitted before.
    - name: is-not-restored
      expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "anabranch.operatorServiceAccount" . }}'
    {{- end }}
  variables:
    - name: spec
      expression: dyn(object.spec)
    - name: target
      expression: variables.spec.to.map(kind, variables.spec.to[kind])[0]
    - name: code
      expression: >-
        'function' in variables.spec.to ? variables.target : has(variables.spec.transform) ? variables.spec.transform : dyn({})
    - name: pod
      expression: variables.code.?podTemplate.orValue({})
    - name: env
      expression: variables.code.?env.orValue([])
    - name: envFrom
      expression: variables.code.?envFrom.orValue([])
    - name: volumes
      expression: variables.pod.?volumes.orValue([])
    # Everything that can have `credentials` and `tls`.
    - name: connections
      expression: >-
        [variables.target, variables.target.?staging.orValue({}), variables.target.?aws.orValue({}), variables.spec.?onFailure.s3.orValue({}),
        variables.spec.?source.orValue({})]
    # Whether the pipe may sign requests with the IAM role of the workers, including the request that assumes `source.roleArn`.
    # A Secret of `iceberg` need not have keys for the store.
    - name: usesWorkerRole
      expression: >-
        (('s3' in variables.spec.to || 'sns' in variables.spec.to || has(variables.target.endpoint)) && !has(variables.target.credentials))
        || (has(variables.target.staging) && !has(variables.target.staging.credentials))
        || (has(variables.target.aws) && !has(variables.target.aws.credentials))
        || (variables.spec.?onFailure.s3.hasValue() && !has(variables.spec.onFailure.s3.credentials))
        || (has(variables.spec.source) && !has(variables.spec.source.credentials))
        || ('iceberg' in variables.spec.to && !has(variables.target.awsCredentials)
        && !['s3.access-key-id', 's3.secret-access-key'].all(key, key in variables.target.?properties.orValue({})))
    # The same fields as `DesiredPipe::secret_names`, and those of the function.
    - name: secrets
      expression: >-
        [variables.target.?password.name, variables.target.?accessKey.name, variables.target.?apiKey.name, variables.target.?urlFrom.name]
        .map(it, string(it.orValue('')))
        + [string(variables.target.?awsCredentials.orValue(''))]
        + variables.connections.map(it, string(it.?credentials.orValue('')))
        + variables.connections.map(it, string(it.?tls.ca.name.orValue('')))
        + variables.connections.map(it, string(it.?tls.clientCertificate.orValue('')))
        + variables.target.?headers.orValue([]).map(it, string(it.?valueFrom.name.orValue('')))
        + variables.env.map(it, string(it.?valueFrom.secretKeyRef.name.orValue('')))
        + variables.envFrom.map(it, string(it.?secretRef.name.orValue('')))
        + variables.volumes.map(it, string(it.?secret.secretName.orValue('')))
        + variables.pod.?imagePullSecrets.orValue([]).map(it, string(it.name))
    - name: configMaps
      expression: >-
        variables.env.map(it, string(it.?valueFrom.configMapKeyRef.name.orValue('')))
        + variables.envFrom.map(it, string(it.?configMapRef.name.orValue('')))
        + variables.volumes.map(it, string(it.?configMap.name.orValue('')))
    - name: createsPods
      expression: {{ $core }}.resource('pods').{{ $here }}.check('create').allowed()
    # Fields that are added later need the permission too.
    - name: podFields
      expression: >-
        variables.pod.filter(field,
        !(field in ['serviceAccountName', 'imagePullSecrets', 'volumes', 'volumeMounts', 'nodeSelector', 'affinity'])).map(field, string(field))
    {{- include "anabranch.usedObjectVariables" . | nindent 4 }}
  validations:
    - reason: Forbidden
      expression: >-
        request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "anabranch.fullname" . }}-gateway'
        || ('s3' in variables.spec.to || 'iceberg' in variables.spec.to) && !has(variables.spec.transform)
      message: "the pipe is not that of a channel: a gateway may write only pipes to s3 and iceberg, without a transform"
    - reason: Forbidden
      expression: >-
        !has(variables.spec.stream) || variables.readsAllSecrets || {{ $records }}.name(variables.spec.stream).check('get').allowed()
      messageExpression: >-
        'the pipe reads the stream ' + string(variables.spec.stream) + ': you need `get` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !has(variables.spec.to.stream) || has(variables.target.endpoint) || variables.readsAllSecrets
        || {{ $records }}.name(variables.target.name).check('create').allowed()
      messageExpression: >-
        'the pipe writes to the stream ' + string(variables.target.name) + ': you need `create` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !variables.spec.to.?stream.create.orValue(false) || variables.readsAllSecrets
        || authorizer.group('anabranch.dev').resource('datastreams').{{ $here }}.check('create').allowed()
      messageExpression: >-
        'the pipe creates the stream ' + string(variables.target.name) + ': you need `create` on datastreams'
    - reason: Forbidden
      expression: >-
        !variables.spec.?onFailure.stream.hasValue() || variables.readsAllSecrets
        || {{ $records }}.name(variables.spec.onFailure.stream).check('create').allowed()
      messageExpression: >-
        'the pipe writes to the stream ' + string(variables.spec.onFailure.stream) + ': you need `create` on datastreams/records with this name'
    - reason: Forbidden
      expression: >-
        !has(variables.pod.serviceAccountName) || variables.createsPods
        || {{ $core }}.resource('serviceaccounts').subresource('token').{{ $here }}.name(variables.pod.serviceAccountName).check('create').allowed()
      messageExpression: >-
        'the function runs as ' + string(variables.pod.serviceAccountName) + ': you need `create` on serviceaccounts/token with this name, or on pods'
    - reason: Forbidden
      expression: >-
        !variables.usesWorkerRole || variables.createsPods
        || {{ $core }}.resource('serviceaccounts').{{ $here }}.name('{{ $worker }}').check('use').allowed()
      message: >-
        the pipe can sign with the IAM role of the workers: you need `use` on serviceaccounts/{{ $worker }}, or `create` on pods
    - reason: Forbidden
      expression: size(variables.podFields) == 0 || variables.createsPods
      messageExpression: >-
        'the function sets podTemplate.' + string(variables.podFields[0]) + ': you need `create` on pods'
    {{- include "anabranch.usedObjectValidations" "the pipe" | nindent 4 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "anabranch.metadata" (list . "worker") | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
