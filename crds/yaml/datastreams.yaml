# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: datastreams.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: DataStream
    plural: datastreams
    shortNames:
    - dstream
    singular: datastream
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .spec.mode
      name: Mode
      type: string
    - description: number of open shards
      jsonPath: .status.shards.open
      name: Shards
      type: integer
    - jsonPath: .spec.shards
      name: Desired
      type: integer
    - description: write load, as the number of shards that it would fill
      jsonPath: .status.autoscaling.load
      name: Load
      type: string
    - description: share of the write load that is refused
      jsonPath: .status.autoscaling.throttled
      name: Throttled
      type: string
    - description: how far the slowest consumer is behind
      jsonPath: .status.consumerLag
      name: Lag
      type: string
    - description: number of open shards that the load requires
      jsonPath: .status.autoscaling.recommendedShards
      name: Recommended
      priority: 1
      type: integer
    - jsonPath: .spec['retention','mode "24h"']
      name: Retention
      type: string
    - jsonPath: .spec.streamName
      name: Stream
      priority: 1
      type: string
    - jsonPath: .status.pool
      name: Pool
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A Kinesis data stream: its shards, retention, limits and placement.'
        properties:
          spec:
            description: The desired state of a Kinesis data stream.
            properties:
              autoscaling:
                description: |-
                  Automatic splits and merges that follow the traffic. Defaults to off with mode `Provisioned`, and to 4 to 10,000 shards
                  with mode `OnDemand`. The annotation `anabranch.dev/autoscaling-paused: "true"` pauses it.
                properties:
                  behavior:
                    default: {}
                    description: How fast shards may be split and merged.
                    properties:
                      scaleDown:
                        description: Rate limits for merges.
                        properties:
                          policies:
                            description: Limits on the change within a period. Defaults to no limit.
                            items:
                              description: A limit on the change within a period.
                              properties:
                                periodSeconds:
                                  description: Length of the period in seconds.
                                  format: int64
                                  minimum: 0.0
                                  type: integer
                                  x-kubernetes-validations:
                                  - message: a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800
                                    rule: self >= 1 && self <= 1800
                                type:
                                  description: 'Unit of `value`. `Shards`: a number of shards. `Percent`: a percentage of the shards at the start of the period.'
                                  enum:
                                  - Shards
                                  - Percent
                                  type: string
                                value:
                                  description: Maximum change within the period.
                                  format: int64
                                  minimum: 0.0
                                  type: integer
                                  x-kubernetes-validations:
                                  - message: a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800
                                    rule: self >= 1
                              required:
                              - periodSeconds
                              - type
                              - value
                              type: object
                            maxItems: 8
                            type: array
                            x-kubernetes-list-type: atomic
                          selectPolicy:
                            default: Max
                            description: |-
                              Which of several policies applies. `Max`: the one that allows the largest change. `Min`: the one that allows the
                              smallest change. `Disabled`: no change in this direction.
                            enum:
                            - Max
                            - Min
                            - Disabled
                            type: string
                          stabilizationWindowSeconds:
                            description: How long a change must be necessary before it is made, in seconds. Defaults to 0 for splits and 14400 for merges.
                            format: int64
                            minimum: 0.0
                            type: integer
                            x-kubernetes-validations:
                            - message: stabilizationWindowSeconds must be between 0 and 14400 (four hours)
                              rule: self <= 14400
                        type: object
                      scaleUp:
                        description: Rate limits for splits.
                        properties:
                          policies:
                            description: Limits on the change within a period. Defaults to no limit.
                            items:
                              description: A limit on the change within a period.
                              properties:
                                periodSeconds:
                                  description: Length of the period in seconds.
                                  format: int64
                                  minimum: 0.0
                                  type: integer
                                  x-kubernetes-validations:
                                  - message: a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800
                                    rule: self >= 1 && self <= 1800
                                type:
                                  description: 'Unit of `value`. `Shards`: a number of shards. `Percent`: a percentage of the shards at the start of the period.'
                                  enum:
                                  - Shards
                                  - Percent
                                  type: string
                                value:
                                  description: Maximum change within the period.
                                  format: int64
                                  minimum: 0.0
                                  type: integer
                                  x-kubernetes-validations:
                                  - message: a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800
                                    rule: self >= 1
                              required:
                              - periodSeconds
                              - type
                              - value
                              type: object
                            maxItems: 8
                            type: array
                            x-kubernetes-list-type: atomic
                          selectPolicy:
                            default: Max
                            description: |-
                              Which of several policies applies. `Max`: the one that allows the largest change. `Min`: the one that allows the
                              smallest change. `Disabled`: no change in this direction.
                            enum:
                            - Max
                            - Min
                            - Disabled
                            type: string
                          stabilizationWindowSeconds:
                            description: How long a change must be necessary before it is made, in seconds. Defaults to 0 for splits and 14400 for merges.
                            format: int64
                            minimum: 0.0
                            type: integer
                            x-kubernetes-validations:
                            - message: stabilizationWindowSeconds must be between 0 and 14400 (four hours)
                              rule: self <= 14400
                        type: object
                    type: object
                  dryRun:
                    default: false
                    description: Report decisions in the status without carrying them out.
                    type: boolean
                  hotKey:
                    default: Isolate
                    description: |-
                      What to do about a partition key that fills a shard. `Isolate`: give it a shard of its own, and report it if that is not
                      enough. `Report`: only report it in the condition `HotKey`.
                    enum:
                    - Isolate
                    - Report
                    type: string
                  maxShards:
                    description: Maximum number of open shards.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: shards must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  minShards:
                    description: Minimum number of open shards.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: shards must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  schedule:
                    description: Time windows that raise `minShards`. If windows overlap, the greatest minimum applies.
                    items:
                      description: A time window with a higher minimum number of shards.
                      properties:
                        days:
                          description: 'Days on which a recurring window starts: `Mon`, `Tue`, `Wed`, `Thu`, `Fri`, `Sat`, `Sun`. Defaults to every day.'
                          items:
                            description: A day of the week.
                            enum:
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sun
                            type: string
                          maxItems: 7
                          type: array
                          x-kubernetes-list-type: atomic
                        end:
                          description: End of the window, in the format of `start`. A time before `start` is on the next day. `"24:00"` is the end of the day.
                          maxLength: 64
                          type: string
                          x-kubernetes-validations:
                          - message: start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset
                            rule: self.matches('^([0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T)?(([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?|24:00)$')
                        leadTimeSeconds:
                          default: 600
                          description: How long before `start` the minimum applies, in seconds, so that pods, shards and consumers are ready. At most a day.
                          format: int64
                          minimum: 0.0
                          type: integer
                          x-kubernetes-validations:
                          - message: leadTimeSeconds must be between 0 and 86400 (a day)
                            rule: self >= 0 && self <= 86400
                        minShards:
                          description: Minimum number of open shards during the window. At most `maxShards`.
                          format: int64
                          minimum: 0.0
                          type: integer
                          x-kubernetes-validations:
                          - message: shards must be between 1 and 10000
                            rule: self >= 1 && self <= 10000
                        name:
                          description: Name of the window, for the status and the reasons of reshards.
                          maxLength: 63
                          type: string
                          x-kubernetes-validations:
                          - message: the name of a window must have 1 to 63 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                            rule: self.matches('^[a-zA-Z0-9_.-]{1,63}$')
                        start:
                          description: |-
                            Start of the window, in quotes: a time such as `"08:00"` for a recurring window, or a date and time such as
                            `"2027-11-26T08:00"` for a one-off window.
                          maxLength: 64
                          type: string
                          x-kubernetes-validations:
                          - message: start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset
                            rule: self.matches('^([0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T)?([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$')
                        timeZone:
                          default: UTC
                          description: 'IANA time zone of `start`, `end` and `days`: for example `Europe/Berlin`.'
                          maxLength: 64
                          type: string
                      required:
                      - end
                      - minShards
                      - name
                      - start
                      type: object
                      x-kubernetes-validations:
                      - message: end must be another time than start, or both must have a date and end must be later. A whole day is '00:00' to '24:00'
                        rule: 'self.start.contains(''T'') ? self.end.contains(''T'') && self.start < self.end : !self.end.contains(''T'') && self.start != self.end'
                      - message: 'a window with dates happens once: remove days, or remove the dates'
                        rule: '!self.start.contains(''T'') || !has(self.days) || self.days.size() == 0'
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  strategy:
                    default: Load
                    description: |-
                      How the autoscaler decides. `Load`: by the load of each shard, within seconds. `AwsOnDemand`: like the on-demand mode of
                      Kinesis, which splits shards above half of their limits into equal halves and keeps capacity for twice the peak of the
                      last 30 days.
                    enum:
                    - Load
                    - AwsOnDemand
                    type: string
                  targetUtilizationPercent:
                    default: 65
                    description: Target write load of a shard, in percent of its write limits.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.targetUtilizationPercent must be between 10 and 95
                      rule: self >= 10 && self <= 95
                required:
                - maxShards
                - minShards
                type: object
                x-kubernetes-validations:
                - message: autoscaling.minShards must not be greater than autoscaling.maxShards
                  rule: self.minShards <= self.maxShards
                - message: minShards of a window must not be greater than autoscaling.maxShards
                  rule: '!has(self.schedule) || self.schedule.all(window, window.minShards <= self.maxShards)'
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the records when this object is deleted. `Retain`: their volumes are kept, and a new `DataStream` with
                  the same name and `streamName` takes them over. `Delete`: the records are deleted. A stream from `CreateStream` has
                  `Delete`, which stops counting once a manifest without this field is applied to it.
                enum:
                - Retain
                - Delete
                type: string
              durability:
                default: Fsync
                description: |-
                  When a put is acknowledged. `Fsync`: after a majority of the replicas has written the record to disk. `Memory`: after a
                  majority has handed it to the operating system, which writes it to disk within 200 ms. `Memory` is faster, and records
                  survive a crash of all processes. If nodes lose power or their kernels crash, the most recent records can be lost and
                  their sequence numbers reused. Can be changed at any time.
                enum:
                - Fsync
                - Memory
                type: string
              encryption:
                description: Encryption of the stored records. Defaults to none.
                properties:
                  keyId:
                    description: 'Name of a key in the key Secret (`anabranch standalone`: in the key file). The Kinesis API returns it as `KeyId`.'
                    maxLength: 2048
                    type: string
                    x-kubernetes-validations:
                    - message: encryption.keyId must be the name of a key in the key file or Secret, with 1 to 2048 characters
                      rule: self.size() >= 1 && self.size() <= 2048
                required:
                - keyId
                type: object
              format:
                description: |-
                  What the records are, if they are not plain JSON. Searches, pipes and the command line decode them with it. The Kinesis API
                  still takes and returns any bytes.
                properties:
                  file:
                    description: The file with the schema of records that name none. Defaults to the only one.
                    maxLength: 253
                    minLength: 1
                    type: string
                  framing:
                    default: None
                    description: |-
                      How a record names its schema. `None`: it does not. `Glue` and `Confluent`: with the header of that registry.
                      `SingleObject`: with Avro's fingerprint. `Container`: the record is an Avro file, which includes its schema.
                    enum:
                    - None
                    - Glue
                    - Confluent
                    - SingleObject
                    - Container
                    type: string
                  message:
                    description: Full name of the Protobuf message of records that name none, such as `shop.Order`. Defaults to the only one.
                    maxLength: 512
                    minLength: 1
                    type: string
                  registry:
                    description: The registry that has the schemas which `schemas` lacks.
                    properties:
                      credentials:
                        description: |-
                          Name of a Secret. For Confluent, it has `username` and `password`, or `token`. For Glue, it has `AWS_ACCESS_KEY_ID` and
                          `AWS_SECRET_ACCESS_KEY`, and defaults to the IAM role of the gateways.
                        maxLength: 253
                        minLength: 1
                        type: string
                      region:
                        description: AWS region of Glue.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: region must be an AWS region, such as eu-west-1
                          rule: self.matches('^[a-z0-9-]+$')
                      tls:
                        description: A private CA and a client certificate.
                        properties:
                          ca:
                            description: The CA certificates in PEM that the target's certificate must chain to. Defaults to the CAs of the system.
                            properties:
                              key:
                                description: Key of the entry.
                                maxLength: 253
                                minLength: 1
                                type: string
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - key
                            - name
                            type: object
                          clientCertificate:
                            description: Name of a Secret with a client certificate in `tls.crt` and its key in `tls.key`, as cert-manager writes it.
                            maxLength: 253
                            minLength: 1
                            type: string
                        type: object
                      url:
                        description: URL of the registry. For Glue, it defaults to that of AWS in `region`.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: 'url must begin with http:// or https://, and have no password: put that into the Secret of credentials'
                          rule: self.matches('^https?://[^@]+$')
                    type: object
                  schemas:
                    description: |-
                      Name of a `ConfigMap` with `.avsc` files, `.proto` files or a descriptor set. For `Glue` and `Confluent`, the name of a file
                      is the ID of its schema, as in `17.avsc`.
                    maxLength: 253
                    minLength: 1
                    type: string
                  type:
                    description: '`Avro`, `Protobuf`, or `Json` behind the header of a registry.'
                    enum:
                    - Avro
                    - Protobuf
                    - Json
                    type: string
                required:
                - type
                type: object
                x-kubernetes-validations:
                - message: 'Json needs the framing Glue or Confluent, and only Avro has SingleObject and Container: plain JSON needs no format'
                  rule: self.type == 'Avro' || self.framing in ['Glue', 'Confluent'] || self.type == 'Protobuf' && self.framing == 'None'
                - message: 'the format needs schemas: set schemas to the name of a ConfigMap, or set registry'
                  rule: has(self.schemas) || has(self.registry) || self.type == 'Json' || self.framing == 'Container'
                - message: registry needs the framing Confluent and a url, or the framing Glue and a region; a url for Glue also needs credentials
                  rule: '!has(self.registry) || self.framing == ''Confluent'' && has(self.registry.url) || self.framing == ''Glue'' && has(self.registry.region) && (has(self.registry.credentials) || !has(self.registry.url))'
                - message: 'message requires the type Protobuf: for Avro, set file'
                  rule: '!has(self.message) || self.type == ''Protobuf'''
              localRetention:
                description: |-
                  How long records stay on the volumes if the installation has an object store, such as `30m` or `6h`, and at least `1m`.
                  Older records are read from the bucket. They leave a volume earlier if it fills up, but never before they are in the bucket.
                  Defaults to the setting of the installation.
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: 'localRetention must be between 1m and 99999d: for example 30m or 6h'
                  rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 60000 && millis <= 99999 * 86400000)
              maxRecordSize:
                default: 1Mi
                description: 'Maximum size of a record''s data, without its partition key: `1Mi` to `10Mi`.'
                maxLength: 32
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: 'maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi'
                  rule: 'string(self).matches(''^[0-9]{1,10} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$'') && [int(string(self).find(''[0-9]+'')) * {'''': 1, ''b'': 1, ''k'': 1000, ''kb'': 1000, ''ki'': 1024, ''kib'': 1024, ''m'': 1000000, ''mb'': 1000000, ''mi'': 1048576, ''mib'': 1048576, ''g'': 1000000000, ''gb'': 1000000000, ''gi'': 1073741824, ''gib'': 1073741824, ''t'': 1000000000000, ''tb'': 1000000000000, ''ti'': 1099511627776, ''tib'': 1099511627776}[string(self).find(''[a-zA-Z]*$'').lowerAscii()]].all(count, count >= 1048576 && count <= 10485760 && count % 1024 == 0)'
              maxSize:
                description: |-
                  Maximum size of all records of the stream, such as `50Gi`, and at least `1Mi`. It counts one replica of all shards, open and
                  closed. Defaults to no limit.
                maxLength: 32
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: 'maxSize must be a whole number with a unit, and at least 1Mi: for example 50Gi'
                  rule: 'string(self).matches(''^[0-9]{1,10} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$'') && [int(string(self).find(''[0-9]+'')) * {'''': 1, ''b'': 1, ''k'': 1000, ''kb'': 1000, ''ki'': 1024, ''kib'': 1024, ''m'': 1000000, ''mb'': 1000000, ''mi'': 1048576, ''mib'': 1048576, ''g'': 1000000000, ''gb'': 1000000000, ''gi'': 1073741824, ''gib'': 1073741824, ''t'': 1000000000000, ''tb'': 1000000000000, ''ti'': 1099511627776, ''tib'': 1099511627776}[string(self).find(''[a-zA-Z]*$'').lowerAscii()]].all(count, count >= 1048576)'
              mode:
                default: Provisioned
                description: 'Capacity mode. `Provisioned`: you set the number of shards. `OnDemand`: the number of shards follows the traffic.'
                enum:
                - Provisioned
                - OnDemand
                type: string
              podTemplate:
                description: Storage, resources and scheduling of the stream's own shard pods. Cannot be combined with `pool`.
                properties:
                  affinity:
                    description: The `affinity` of the pods, as in a pod spec.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the pods.
                    maxProperties: 64
                    type: object
                  imagePullSecrets:
                    description: Image pull Secrets, besides those of the installation.
                    items:
                      description: An object in the same namespace.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  labels:
                    additionalProperties:
                      type: string
                    description: |-
                      Labels of the pods, and of the objects that are created for them, such as Services and volume claims.
                      The labels that Anabranch selects pods by are reserved.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'the labels anabranch.dev/* and app.kubernetes.io/name, component and part-of are reserved: remove them'
                      rule: self.all(key, !key.startsWith('anabranch.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/component', 'app.kubernetes.io/part-of']))
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have to run the pods.
                    maxProperties: 64
                    type: object
                  onePodPerNode:
                    description: Run at most one pod of the pool on each node. A pod stays pending if no node is free.
                    type: boolean
                  priorityClassName:
                    description: Priority class of the pods.
                    maxLength: 253
                    type: string
                  requiredZones:
                    description: |-
                      Spread the pods evenly over at least this number of zones. A pod stays pending if its zone has no free node. Use 3 to
                      survive the loss of a zone. Without it, zones are only preferred.
                    format: int32
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  resources:
                    default: {}
                    description: CPU and memory of each pod.
                    properties:
                      limits:
                        additionalProperties:
                          maxItems: 0
                          maxLength: 32
                          maxProperties: 0
                          not:
                            enum:
                            - ''
                            - true
                            - false
                            - []
                            - {}
                          pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: Maximum `cpu` and `memory`, and devices such as `nvidia.com/gpu`.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          maxItems: 0
                          maxLength: 32
                          maxProperties: 0
                          not:
                            enum:
                            - ''
                            - true
                            - false
                            - []
                            - {}
                          pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: Reserved `cpu` and `memory`. Each is a number such as `0.5`, or a quantity such as `500m`.
                        maxProperties: 16
                        type: object
                    type: object
                  serviceAccountName:
                    description: '`ServiceAccount` of the pods. That of shard pods needs the Role of the chart''s account for shard pods, which is the default.'
                    maxLength: 253
                    minLength: 1
                    type: string
                  shardsPerPod:
                    default: 100
                    description: |-
                      Replicas of open shards for each pod. More open shards require more pods. Closed shards count only by their bytes.
                      A pod can have more until replicas have moved, and during a reshard.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: shardsPerPod must be between 1 and 1000
                      rule: self >= 1 && self <= 1000
                  storage:
                    default:
                      size: 10Gi
                    description: Persistent volume of each pod.
                    properties:
                      size:
                        default: 10Gi
                        description: |-
                          Size of the volume, such as `20Gi`. Use at least `1Gi`: a smaller volume has no room for the disk reserve. A larger
                          size expands the volumes, if the storage class allows it. A smaller size applies only to new volumes.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'storage.size must be a quantity greater than 0: for example 20Gi'
                          rule: isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('0')) > 0
                      storageClassName:
                        description: |-
                          Storage class of the volume. Defaults to the cluster's default class. A change replaces the volumes one at a
                          time, while producers and consumers keep running.
                        maxLength: 253
                        type: string
                    type: object
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      description: A taint that the pods tolerate, as in the `tolerations` of a pod.
                      properties:
                        effect:
                          description: |-
                            What a taint does to pods that do not tolerate it. `NoSchedule` keeps new pods off the node, `PreferNoSchedule` does so
                            only if another node is available, and `NoExecute` evicts running pods. Defaults to all effects.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: Key of the taint. Defaults to all keys.
                          type: string
                        operator:
                          default: Equal
                          description: 'How the toleration matches a taint. `Equal`: key and value are equal. `Exists`: the taint has the key, with any value.'
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: How long a pod stays on the node after a taint with the effect `NoExecute`, in seconds.
                          format: int64
                          type: integer
                        value:
                          description: Value of the taint, for the operator `Equal`.
                          type: string
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  topologySpread:
                    default: Preferred
                    description: |-
                      How pods are spread over zones and nodes, so that the loss of one does not take a majority of replicas. `Preferred`: as
                      evenly as possible. `Required`: no node has two pods more than another, or a pod stays pending. `Disabled`: no
                      constraint.
                    enum:
                    - Preferred
                    - Required
                    - Disabled
                    type: string
                  volumeMounts:
                    description: Where the container sees `volumes`. In shard pods, the paths are below `/mnt/`.
                    items:
                      description: A volume in the file system of a container.
                      properties:
                        mountPath:
                          description: Path in the container.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of one of `volumes`.
                          maxLength: 57
                          type: string
                        readOnly:
                          description: Whether the container cannot write to the volume.
                          type: boolean
                        subPath:
                          description: A file or directory of the volume to mount instead of the whole.
                          maxLength: 253
                          type: string
                      required:
                      - mountPath
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - mountPath
                    x-kubernetes-list-type: map
                  volumes:
                    description: More volumes. In the pod, their names have the prefix `extra-`.
                    items:
                      description: A volume with one source.
                      properties:
                        configMap:
                          description: A `ConfigMap`, with a file for each key.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        emptyDir:
                          description: An empty directory that is deleted with the pod.
                          properties:
                            medium:
                              description: '`Memory` for a directory in memory. Defaults to the disk of the node.'
                              maxLength: 32
                              type: string
                            sizeLimit:
                              description: Maximum size, such as `1Gi`.
                              maxItems: 0
                              maxLength: 32
                              maxProperties: 0
                              not:
                                enum:
                                - ''
                                - true
                                - false
                                - []
                                - {}
                              pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-preserve-unknown-fields: true
                          type: object
                        name:
                          description: Name for `volumeMounts`.
                          maxLength: 57
                          pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                          type: string
                        secret:
                          description: A Secret, with a file for each key.
                          properties:
                            secretName:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - secretName
                          type: object
                        serviceAccountToken:
                          description: A token of `serviceAccountName` in the file `token`. Kubernetes renews it.
                          properties:
                            audience:
                              description: Audience of the token.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - audience
                          type: object
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: a volume needs exactly one of secret, configMap, emptyDir and serviceAccountToken
                        rule: '[has(self.secret), has(self.configMap), has(self.emptyDir), has(self.serviceAccountToken)].exists_one(is_set, is_set)'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
                x-kubernetes-validations:
                - message: 'each of volumeMounts must name one of volumes: add the volume, or correct the name'
                  rule: '!has(self.volumeMounts) || (has(self.volumes) && self.volumeMounts.all(mount, self.volumes.exists(volume, volume.name == mount.name)))'
                - message: 'a volume with serviceAccountToken requires serviceAccountName: set it'
                  rule: '!has(self.volumes) || has(self.serviceAccountName) || self.volumes.all(volume, !has(volume.serviceAccountToken))'
                - message: 'mountPath must be below /mnt/ in shard pods: for example /mnt/ca'
                  rule: '!has(self.volumeMounts) || self.volumeMounts.all(mount, mount.mountPath.startsWith(''/mnt/'') && !mount.mountPath.contains(''..''))'
              pool:
                description: |-
                  Name of a shared `ShardPool`. Without it, the stream gets shard pods of its own, created from `podTemplate`. A change
                  moves the records while producers and consumers keep running.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - message: 'pool must be the name of a ShardPool: lowercase letters, digits, ''-'' and ''.'''
                  rule: self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')
              recordDistribution:
                default: UserPartitionKey
                description: |-
                  How records are assigned to shards. `UserPartitionKey`: by partition key or explicit hash key. `Auto`: evenly, without
                  regard to keys; requires mode `OnDemand`.
                enum:
                - UserPartitionKey
                - Auto
                type: string
              replication:
                default:
                  factor: 3
                  readFrom: Leader
                description: Number of replicas of each shard, and which replicas consumers read from.
                properties:
                  factor:
                    default: 3
                    description: |-
                      Number of replicas of each shard: 1, 3 or 5. Records survive as long as a majority of the replicas keeps its disk.
                      `anabranch standalone` always keeps one replica.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: 'replication.factor must be 1, 3 or 5: an even number of replicas adds cost but no safety'
                      rule: self in [1, 3, 5]
                  readFrom:
                    default: Leader
                    description: |-
                      Which replicas `SubscribeToShard` (enhanced fan-out) reads from. `Leader`: the replica that accepts writes, so consumers
                      receive a record as soon as it is acknowledged. `AnyReplica`: consumers are spread over all replicas, so read throughput
                      grows with the number of replicas; records can arrive slightly later. Both deliver only records that a majority has
                      stored. If the replicas are in several zones, all consumers get their records from the one in their gateway's zone instead.
                    enum:
                    - Leader
                    - AnyReplica
                    type: string
                type: object
              resourcePolicy:
                description: 'IAM resource policy of the stream, written as an object: which other principals may perform which actions.'
                properties:
                  Statement:
                    description: 'One statement or a list of statements: which principals may perform which actions.'
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - Statement
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retention:
                description: |-
                  How long records are kept: whole hours from `1h` to `365d`, such as `168h`, `7d` or `1d12h`. Defaults to `24h`.
                  A longer retention cannot be removed, because that would delete records: write `24h` instead.
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: 'retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d'
                  rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 3600000 && millis <= 8760 * 3600000 && millis % 3600000 == 0)
              shardLevelMetrics:
                description: |-
                  Shard-level metrics of enhanced monitoring: any of `IncomingBytes`, `IncomingRecords`, `OutgoingBytes`,
                  `OutgoingRecords`, `WriteProvisionedThroughputExceeded`, `ReadProvisionedThroughputExceeded`,
                  `IteratorAgeMilliseconds`.
                items:
                  description: A shard-level metric, by its name in AWS.
                  enum:
                  - IncomingBytes
                  - IncomingRecords
                  - OutgoingBytes
                  - OutgoingRecords
                  - WriteProvisionedThroughputExceeded
                  - ReadProvisionedThroughputExceeded
                  - IteratorAgeMilliseconds
                  type: string
                maxItems: 7
                type: array
                x-kubernetes-list-type: set
              shardLimits:
                default:
                  readBytesPerSecond: 2097152
                  readCallsPerSecond: 5
                  writeBytesPerSecond: 1048576
                  writeRecordsPerSecond: 1000
                description: Throughput limits of each shard. The defaults are the limits of AWS.
                properties:
                  readBytesPerSecond:
                    default: 2097152
                    description: |-
                      Bytes read per second by all `GetRecords` callers together. Each pipe and enhanced fan-out consumer may read as
                      much, or twice `writeBytesPerSecond`, if that is more than its own quota.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi
                      rule: string(self) == 'Unlimited' || string(self).matches('^0*[1-9][0-9]{0,9} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$')
                  readCallsPerSecond:
                    default: 5
                    description: '`GetRecords` calls per second.'
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi
                      rule: string(self) == 'Unlimited' || string(self).matches('^0*[1-9][0-9]{0,9} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$')
                  writeBytesPerSecond:
                    default: 1048576
                    description: Bytes written per second.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi
                      rule: string(self) == 'Unlimited' || string(self).matches('^0*[1-9][0-9]{0,9} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$')
                  writeRecordsPerSecond:
                    default: 1000
                    description: Records written per second.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi
                      rule: string(self) == 'Unlimited' || string(self).matches('^0*[1-9][0-9]{0,9} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$')
                type: object
              shards:
                description: |-
                  Number of open shards. A change splits or merges shards while producers and consumers keep running. Defaults to 1 for
                  a new stream (4 with mode `OnDemand`); without this field, an existing stream keeps its shards. `kubectl scale`
                  requires this field to be set.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: shards must be between 1 and 10000
                  rule: self >= 1 && self <= 10000
              streamName:
                description: Name of the stream in the Kinesis API. Defaults to the object's name. Immutable.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                  rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
              tags:
                additionalProperties:
                  type: string
                description: Tags of the stream in the Kinesis API.
                maxProperties: 50
                type: object
                x-kubernetes-validations:
                - message: tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters
                  rule: self.size() <= 50 && self.all(key, key.size() >= 1 && key.size() <= 128 && !key.startsWith('aws:') && self[key].size() <= 256)
              warmThroughputMiBps:
                description: Write throughput in MiB/s that the stream always has capacity for. Requires mode `OnDemand`.
                format: int64
                minimum: 0.0
                type: integer
              whenFull:
                description: |-
                  What happens at `maxSize`. `Reject`: puts are throttled until records expire or are purged. `DropOldest`: the oldest records
                  expire early, also if consumers have not read them. Defaults to `Reject`.
                enum:
                - Reject
                - DropOldest
                type: string
            type: object
            x-kubernetes-validations:
            - message: 'pool and podTemplate are mutually exclusive: remove podTemplate to use a shared ShardPool, or remove pool to give the stream its own pods'
              rule: '!(has(self.pool) && has(self.podTemplate))'
            - message: 'streamName is immutable: create another DataStream and move the producers to it'
              rule: has(self.streamName) == has(oldSelf.streamName) && (!has(self.streamName) || self.streamName == oldSelf.streamName)
            - message: 'spec.retention is missing, and the default of 24h would delete older records: write the retention that you want'
              rule: has(self.retention) || !has(oldSelf.retention) || int('0' + oldSelf.retention.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + oldSelf.retention.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + oldSelf.retention.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + oldSelf.retention.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + oldSelf.retention.find('[0-9]+ ?ms').find('[0-9]+')) * 1 <= 24 * 3600000
            - message: 'shards must be between autoscaling.minShards and autoscaling.maxShards: change it, or remove it'
              rule: '!has(self.autoscaling) || !has(self.shards) || (self.shards >= self.autoscaling.minShards && self.shards <= self.autoscaling.maxShards)'
            - message: 'warmThroughputMiBps and recordDistribution Auto require mode OnDemand: set the mode, or remove them'
              rule: self.mode == 'OnDemand' || (!has(self.warmThroughputMiBps) && self.recordDistribution != 'Auto')
            - message: 'whenFull: DropOldest needs maxSize: write a size, or remove whenFull'
              rule: '!has(self.whenFull) || has(self.maxSize) || self.whenFull == ''Reject'''
          status:
            default:
              observedGeneration: -1
            description: Observed state of the stream.
            properties:
              appliedShards:
                description: |-
                  The value of `spec.shards` that was applied last. The operator splits or merges shards only if `spec.shards` differs
                  from this value, so it does not undo reshards that were requested in another way.
                format: int64
                minimum: 0.0
                type: integer
              autoscaling:
                description: Observed load and last decision of the autoscaler. Absent if autoscaling is off.
                properties:
                  activeWindow:
                    description: The window of the schedule whose minimum applies. It applies from its lead time before `start`.
                    properties:
                      end:
                        description: End of the window.
                        format: date-time
                        maxLength: 64
                        type: string
                      minShards:
                        description: Minimum number of open shards during the window.
                        format: int64
                        minimum: 0.0
                        type: integer
                      name:
                        description: Name of the window.
                        type: string
                      start:
                        description: Start of the window.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - end
                    - minShards
                    - name
                    - start
                    type: object
                  currentShards:
                    default: 0
                    description: Number of open shards at the last check.
                    format: int64
                    minimum: 0.0
                    type: integer
                  holding:
                    description: Why the autoscaler currently makes no change, if the reason is not the load.
                    type: string
                  lastDecision:
                    description: The last decision and the measurements behind it. With `dryRun`, the decision was not carried out.
                    type: string
                  lastDecisionAt:
                    description: Time of the last decision.
                    format: date-time
                    maxLength: 64
                    type: string
                  load:
                    description: 'Write load, including throttled records, as the number of shards that it would fill: for example `2.4`.'
                    type: string
                  memory:
                    description: State of the autoscaler that survives a restart of the operator, as JSON. Internal format.
                    maxLength: 32768
                    type: string
                  nextMergeAt:
                    description: Earliest time of the next merge, if the load does not change.
                    format: date-time
                    maxLength: 64
                    type: string
                  nextWindow:
                    description: The next window of the schedule.
                    properties:
                      end:
                        description: End of the window.
                        format: date-time
                        maxLength: 64
                        type: string
                      minShards:
                        description: Minimum number of open shards during the window.
                        format: int64
                        minimum: 0.0
                        type: integer
                      name:
                        description: Name of the window.
                        type: string
                      start:
                        description: Start of the window.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - end
                    - minShards
                    - name
                    - start
                    type: object
                  recommendedShards:
                    default: 0
                    description: Number of open shards that the load requires, before any limit is applied.
                    format: int64
                    minimum: 0.0
                    type: integer
                  throttled:
                    description: 'Share of the write load that is throttled: for example `3%`.'
                    type: string
                type: object
              conditions:
                description: Conditions of the stream.
                items:
                  description: One observed condition.
                  properties:
                    lastTransitionTime:
                      description: Time of the last change of `status`.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: 'Human-readable explanation: what happened and what to do.'
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The `metadata.generation` that the condition is based on.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it cannot be determined.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: |-
                        Type of the condition: `Ready`, `Progressing`, `Degraded`, `Valid`, `ScalingLimited`, `MetricsAvailable`, `HotKey`,
                        `StorageLow`, `Blocked`, `DataLost`, `ScheduleValid`, `Reconciled`, `RecoveryNeeded`, `SharedZone`, `BackupCurrent`,
                        `Reconciling` or `Stalled`.
                      maxLength: 316
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              consumerLag:
                description: |-
                  How far the slowest consumer is behind, and its name: for example `3m billing`. Absent without consumers. The metric
                  `anabranch_consumer_lag_seconds` has the lag of each consumer.
                type: string
              consumers:
                default: 0
                description: Number of registered enhanced fan-out consumers.
                format: int64
                minimum: 0.0
                type: integer
              durability:
                default: Fsync
                description: |-
                  The `spec.durability` in effect. `Fsync`: puts are acknowledged after a majority of the replicas has written them to disk.
                  `Memory`: after a majority has them in memory.
                enum:
                - Fsync
                - Memory
                type: string
              epoch:
                default: 0
                description: Number of the last split or merge that was started. It only increases, and requests with an older number are rejected.
                format: int64
                minimum: 0.0
                type: integer
              lostShards:
                description: The shard IDs that each restore from a backup has skipped, the oldest first. The stream may have used them after the backup.
                items:
                  description: The shard IDs that one restore has skipped.
                  properties:
                    end:
                      description: Index of the first shard that is not skipped.
                      format: int64
                      minimum: 0.0
                      type: integer
                    restore:
                      description: Random ID of the restore, 16 hexadecimal digits.
                      type: string
                    start:
                      description: Index of the first skipped shard.
                      format: int64
                      minimum: 0.0
                      type: integer
                  required:
                  - end
                  - restore
                  - start
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              nextReshard:
                default: 0
                description: Number of the next reshard.
                format: int64
                minimum: 0.0
                type: integer
              nextShard:
                default: 0
                description: Index of the next new shard. It only increases, so no shard ID is used twice.
                format: int64
                minimum: 0.0
                type: integer
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              phase:
                default: Creating
                description: |-
                  Lifecycle phase, as in the Kinesis API. `Creating`: the shards are being created. `Active`: the stream is ready.
                  `Updating`: shards are being split or merged; puts and gets work. `Deleting`: the stream is being deleted.
                enum:
                - Creating
                - Active
                - Updating
                - Deleting
                type: string
              pool:
                description: The `ShardPool` whose pods hold the shards. After a change of `spec.pool`, it changes when all replicas have moved.
                type: string
              protection:
                description: The settings in effect that protect the records. The operator emits a warning event when one of them gets weaker.
                properties:
                  deletionPolicy:
                    description: 'What the deletion of this object would do. `Retain`: it keeps the records. `Delete`: it deletes them.'
                    enum:
                    - Retain
                    - Delete
                    type: string
                  encrypted:
                    description: Whether new records are encrypted.
                    type: boolean
                  hasResourcePolicy:
                    description: Whether the stream has a resource policy.
                    type: boolean
                  replicationFactor:
                    description: Number of replicas that each shard is to have.
                    format: int64
                    minimum: 0.0
                    type: integer
                  retentionHours:
                    description: How long records are kept, in hours.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - deletionPolicy
                - encrypted
                - hasResourcePolicy
                - replicationFactor
                - retentionHours
                type: object
              recentUses:
                default: {}
                description: Recent uses of API actions that have a daily limit.
                properties:
                  encryptionStarts:
                    description: Calls of `StartStreamEncryption`, and additions of `spec.encryption`. The last one stays.
                    items:
                      format: date-time
                      maxLength: 64
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  encryptionStops:
                    description: Calls of `StopStreamEncryption`, and removals of `spec.encryption`. The last one stays.
                    items:
                      format: date-time
                      maxLength: 64
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  modeSwitches:
                    description: Changes of the capacity mode.
                    items:
                      format: date-time
                      maxLength: 64
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  shardCountUpdates:
                    description: Calls of `UpdateShardCount`.
                    items:
                      format: date-time
                      maxLength: 64
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              selector:
                description: Label selector of the pods, for the `scale` subresource.
                type: string
              shards:
                default:
                  closed: 0
                  open: 0
                description: Number of shards by state.
                properties:
                  closed:
                    default: 0
                    description: Shards that were split or merged and still have records within the retention.
                    format: int64
                    minimum: 0.0
                    type: integer
                  open:
                    default: 0
                    description: Shards that accept writes.
                    format: int64
                    minimum: 0.0
                    type: integer
                type: object
              size:
                description: |-
                  What the open and closed shards hold. Absent until the stream has had records. A change of more than a tenth appears after
                  about a minute, and a smaller one within an hour. While a replica does not answer, the last measurement stays.
                properties:
                  bucketBytes:
                    description: Compressed bytes of the unexpired records in the bucket.
                    format: int64
                    minimum: 0.0
                    type: integer
                  measuredAt:
                    description: When the stream had this size.
                    format: date-time
                    maxLength: 64
                    type: string
                  oldestRecordAt:
                    description: Arrival time of the oldest record. Absent if the stream is empty.
                    format: date-time
                    maxLength: 64
                    type: string
                  records:
                    description: Number of records. An aggregated record counts as one.
                    format: int64
                    minimum: 0.0
                    type: integer
                  volumeBytes:
                    description: Bytes on the volumes of all replicas.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - bucketBytes
                - measuredAt
                - records
                - volumeBytes
                type: object
              startedEmpty:
                description: |-
                  True if the stream has started empty beside claims that no pod had read, until no such claim is left. The condition
                  `RecoveryNeeded` names them.
                type: boolean
              streamARN:
                description: The stream's ARN in the Kinesis API.
                type: string
              streamCreationTimestamp:
                description: Creation time of the stream.
                format: date-time
                maxLength: 64
                type: string
              streamUid:
                description: |-
                  Unique ID of the stream, 32 hexadecimal digits. A later stream with the same name has another one. The ID is stored
                  with the records.
                maxLength: 32
                type: string
            type: object
        required:
        - spec
        title: DataStream
        type: object
        x-kubernetes-validations:
        - message: 'the object''s name is too long for a stream name (more than 128 characters): set spec.streamName'
          rule: has(self.spec.streamName) || self.metadata.name.size() <= 128
    selectableFields:
    - jsonPath: .spec.streamName
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.shards
        statusReplicasPath: .status.shards.open
      status: {}
