{{- /* Two policies for changes that cost records: one denies those that nobody has written, and one warns of the others. A rule of a
       CRD could do neither, because it cannot tell an apply from a patch, and it cannot warn. */ -}}
{{- if ternary (include "anabranch.isClusterWide" .) .Values.pool.admissionPolicy (kindIs "invalid" .Values.pool.admissionPolicy) }}
{{- $name := printf "%s-%s-records" .Release.Namespace (include "anabranch.fullname" .) }}
{{- $lastApplied := "kubectl.kubernetes.io/last-applied-configuration" }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-deny
  {{- include "anabranch.metadata" (list . "pool") | nindent 2 }}
spec:
  failurePolicy: Fail
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams]
        operations: [CREATE, UPDATE]
        scope: Namespaced
  variables:
    {{- include "anabranch.retentionVariables" . | nindent 4 }}
    - name: hasStarted
      expression: request.operation == 'UPDATE' && oldObject.?status.?streamUid.hasValue()
    - name: purge
      expression: dyn(object.metadata).?annotations[?'anabranch.dev/purge'].orValue('')
    - name: manager
      expression: request.options.?fieldManager.orValue('')
    # What the same tool has applied before, on the server or on the client.
    - name: applied
      expression: >-
        dyn(oldObject.metadata).?managedFields.orValue([]).filter(entry, entry.?manager.orValue('') == variables.manager
        && (entry.operation == 'Apply' || entry.?fieldsV1[?'f:metadata'][?'f:annotations'][?'f:{{ $lastApplied }}'].hasValue()))
  # After the default reason Invalid, a forced apply would delete the stream and create it again.
  validations:
    # A tool may shorten only a retention that its last manifest has stated.
    - reason: Forbidden
      expression: >-
        !variables.hasStarted || variables.hours >= variables.oldHours || size(variables.applied) == 0
        || variables.applied.exists(entry, entry.?fieldsV1[?'f:spec'][?'f:retention'].hasValue())
        || dyn(oldObject.metadata).?annotations[?'{{ $lastApplied }}'].orValue('')
        .contains('"retention":"' + oldObject.spec.retention + '"')
      messageExpression: >-
        'the retention was extended outside of this manifest, which would delete the records that are older than '
        + string(variables.hours) + ' hours: write retention: ' + oldObject.spec.retention + ', and lower it in a later change'
    # Other managers send whole manifests, in which the field may be forgotten. Only a client-side apply can state `encryption: null`.
    - reason: Forbidden
      expression: >-
        !variables.hasStarted || has(object.spec.encryption) || !has(oldObject.spec.encryption)
        || (size(variables.applied) == 0 && variables.manager in ['anabranch', 'kubectl-edit', 'kubectl-patch'])
        || dyn(object.metadata).?annotations[?'{{ $lastApplied }}'].orValue('').contains('"encryption":null')
      message: "spec.encryption is missing, but the stream is encrypted: write its key, or call StopStreamEncryption first"
    # This covers a new object too, because it can adopt the retained records of a deleted one.
    - reason: Forbidden
      expression: >-
        variables.purge == ''
        || (request.operation == 'UPDATE' && variables.purge == dyn(oldObject.metadata).?annotations[?'anabranch.dev/purge'].orValue(''))
        || authorizer.group('anabranch.dev').resource('datastreams').namespace(request.namespace).name(request.name)
        .check('delete').allowed()
      message: the annotation anabranch.dev/purge removes records, so setting or changing it needs the permission to delete the stream
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-warn
  {{- include "anabranch.metadata" (list . "pool") | nindent 2 }}
spec:
  failurePolicy: Ignore
  # With all defaults, so that the stored object does not differ.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams]
        operations: [UPDATE]
        scope: Namespaced
      - apiGroups: [anabranch.dev]
        apiVersions: ["*"]
        resources: [datastreams, queues, pipes]
        operations: [DELETE]
        scope: Namespaced
  variables:
    {{- include "anabranch.retentionVariables" . | nindent 4 }}
    - name: deleted
      expression: "request.operation == 'DELETE' ? request.kind.kind : ''"
    - name: old
      expression: dyn(oldObject)
    - name: new
      expression: dyn(object)
  validations:
    - expression: variables.deleted != '' || variables.hours >= variables.oldHours
      messageExpression: >-
        'the retention falls from ' + string(variables.oldHours) + 'h to ' + string(variables.hours)
        + 'h, which deletes the records that are older than ' + string(variables.hours) + ' hours'
    - expression: variables.deleted != '' || variables.new.spec.replication.factor >= variables.old.spec.replication.factor
      messageExpression: >-
        'the replication factor falls from ' + string(variables.old.spec.replication.factor) + ' to '
        + string(variables.new.spec.replication.factor)
    - expression: variables.deleted != '' || variables.new.spec.durability in [dyn('Fsync'), variables.old.spec.durability]
      message: with durability Memory, a power loss can delete the records of the last 200 ms
    - expression: variables.deleted != '' || has(variables.new.spec.encryption) || !has(variables.old.spec.encryption)
      message: new records are stored unencrypted
    - expression: variables.deleted != '' || has(variables.new.spec.resourcePolicy) || !has(variables.old.spec.resourcePolicy)
      message: the resource policy is removed, with all that it allows and denies
    - expression: variables.deleted != '' || variables.new.spec.deletionPolicy in [dyn('Retain'), variables.old.spec.deletionPolicy]
      message: with deletionPolicy Delete, deleting or pruning this object deletes all its records
    - expression: variables.deleted != 'DataStream' || variables.old.?status.?protection.?deletionPolicy.orValue('') != 'Delete'
      message: the deletionPolicy is Delete, so all records of the stream are deleted
    - expression: variables.deleted != 'Queue'
      messageExpression: >-
        'the queue loses its position and its dead letters after a day (visible: ' + string(variables.old.?status.?visible.orValue('unknown'))
        + ', dead: ' + string(variables.old.?status.?dead.orValue('unknown'))
        + '). Until then, it continues if a deployment tool brings it back, or if it comes back with the startingPosition Latest'
    - expression: variables.deleted != 'Pipe'
      messageExpression: >-
        'the pipe loses its position (lag: ' + string(variables.old.?status.?lag.orValue('unknown'))
        + '), unless a deployment tool manages it and brings it back within a day. The records stay in the stream'
{{- range $action := list "Deny" "Warn" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-{{ lower $action }}
  {{- include "anabranch.metadata" (list $ "pool") | nindent 2 }}
spec:
  policyName: {{ $name }}-{{ lower $action }}
  validationActions: [{{ $action }}]
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ $.Release.Namespace | quote }}
{{- end }}
{{- end }}

{{- /* The retention in hours before and after an update. CEL's durations have no days, no spaces and no unit `min`. */}}
{{- define "anabranch.retentionVariables" -}}
- name: retentions
  expression: >-
    [dyn(oldObject), dyn(object)].map(stream, string(stream.spec.?retention.orValue('24h')).replace(' ', '').replace('min', 'm'))
    .map(text, (text.contains('d') ? text : '0d' + text).split('d'))
    .map(parts, int(parts[0]) * 24 + duration(parts[1] + '0s').getHours())
- name: oldHours
  expression: variables.retentions[0]
- name: hours
  expression: variables.retentions[1]
{{- end }}
