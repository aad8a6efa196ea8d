# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: pipes.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: Pipe
    plural: pipes
    singular: pipe
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.stream
      name: Stream
      type: string
    - jsonPath: .status.lag
      name: Lag
      type: string
    - jsonPath: .status.rate
      name: Rate
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Reads a data stream, and sends its records to a function, a database or another target.
        properties:
          spec:
            description: The desired state of a pipe.
            properties:
              batch:
                default: {}
                description: How many records are sent together.
                properties:
                  records:
                    description: |-
                      Maximum number of records. Defaults to 100 for `function`, `webhook` and `sns`, 500 for `stream`, no limit for `s3`,
                      `iceberg` and `redshift`, and 5000 for other targets.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: batch.records must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  size:
                    description: |-
                      Maximum size of the records' data, such as `5Mi`. For files in S3, the size of a file before its compression. Defaults to
                      `6Mi` for `function`, `64Mi` for `s3`, `iceberg` and `redshift`, and `4Mi` for other targets.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'batch.size must be between 1 and 512Mi: for example 5Mi'
                      rule: 'string(self).matches(''^[0-9]{1,10} ?([kMGT]|(?i:[kmgt]ib?|[kmgt]?b))?$'') && [int(string(self).find(''[0-9]+'')) * {'''': 1, ''b'': 1, ''k'': 1000, ''kb'': 1000, ''ki'': 1024, ''kib'': 1024, ''m'': 1000000, ''mb'': 1000000, ''mi'': 1048576, ''mib'': 1048576, ''g'': 1000000000, ''gb'': 1000000000, ''gi'': 1073741824, ''gib'': 1073741824, ''t'': 1000000000000, ''tb'': 1000000000000, ''ti'': 1099511627776, ''tib'': 1099511627776}[string(self).find(''[a-zA-Z]*$'').lowerAscii()]].all(count, count >= 1 && count <= 512 * 1048576)'
                  window:
                    description: |-
                      How long the pipe waits for more records until a batch is full, such as `5s`. Defaults to `5m` for `s3`, `iceberg` and
                      `redshift`, and to no wait for other targets.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: 'batch.window must be a time of at most 15m: for example 5s'
                      rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis <= 15 * 60000)
                type: object
              decode:
                description: |-
                  How the data of each record is decoded, before `filter` and `transform`. `Json` decompresses gzip, zlib and zstd, removes a
                  byte order mark, and splits JSON objects that follow each other. `JsonList` also makes an object of each element of `list`.
                  `Debezium` applies change events as upserts and deletions. `DynamoDB` makes a row of the item in a change record.
                  `CloudWatchLogs` makes an object of each log event from a
                  subscription filter, and `CloudWatchLogsMessages` keeps only its message. `GlueSchemaRegistry` removes the header of AWS's
                  serializers. `None` keeps the bytes. Defaults to `None` for `http` and for the formats `Raw` and `Text` of `s3`, and to `Json`
                  for other targets. Functions and streams get records unchanged.
                enum:
                - None
                - Json
                - CloudWatchLogs
                - CloudWatchLogsMessages
                - GlueSchemaRegistry
                - Debezium
                - JsonList
                - DynamoDB
                type: string
              filter:
                description: |-
                  Patterns as in the event filters of AWS Lambda, such as `{data: {type: [card]}}`. The pipe sends a record if one of them
                  matches, and skips all others. Without patterns, it sends all records. Each field of a pattern has a list of values or
                  operators: `{prefix: a}`, `{suffix: a}`, `{equals-ignore-case: a}`, `{wildcard: "a*z"}`, `{exists: true}`,
                  `{numeric: [">", 0, "<=", 5]}` (also `=`, `<` and `>=`), `{cidr: 10.0.0.0/24}` and `{anything-but: [a, b]}`. `$or` takes a
                  list of alternative patterns. Records that the KPL has aggregated are filtered one by one.
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              from:
                description: |-
                  Where the pipe starts: `TrimHorizon`, the oldest record; `Latest`, the next new record; a time such as
                  `2026-01-31T12:00:00Z`, or a date in UTC; or the sequence number of a record. Another value resets the pipe to the new position,
                  unless that is in the future. Without a value, a new pipe starts at `TrimHorizon`, and an existing one keeps its position.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: from must be TrimHorizon, Latest, a time with Z or an offset such as 2026-01-31T12:00:00Z, a date, or a sequence number. For a time ago, use `anabranch pipe move`
                  rule: self.matches('^((?i:trim[-_ ]?horizon|earliest|start|beginning)|(?i:latest|now|end)|[0-9]{21,60}|[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9:.,]+([Zz]|[+-][0-9:]+))?)$')
              list:
                description: |-
                  Path of the list for `decode: JsonList`, such as `order.items`. It can lead through other lists, as in
                  `resourceLogs.scopeLogs.logRecords`. Each element gets the fields around its list in `__parent`. Without a path, the record
                  itself is the list.
                maxLength: 255
                type: string
                x-kubernetes-validations:
                - message: 'list must be names with dots between them: for example order.items'
                  rule: self.matches('^[^.]+([.][^.]+)*$')
              mapping:
                additionalProperties:
                  description: Where a column takes its value from.
                  properties:
                    encoding:
                      description: 'How the field writes binary data: `Base64` or `Hex`. Without it, text that is valid in both is rejected.'
                      enum:
                      - Base64
                      - Hex
                      type: string
                    epochUnit:
                      description: |-
                        Unit of the field's epoch numbers: `Seconds`, `Milliseconds`, `Microseconds` or `Nanoseconds`. Without it, the size of a
                        number tells its unit, for times from 1980 to 2286.
                      enum:
                      - Seconds
                      - Milliseconds
                      - Microseconds
                      - Nanoseconds
                      type: string
                    field:
                      description: |-
                        Path of a field, such as `user.country`, `items.0.price` or `tags[key=team].value`. It can enter text that is
                        JSON. Defaults to the name of the column.
                      maxLength: 255
                      minLength: 1
                      type: string
                    metadata:
                      description: |-
                        In place of a field: `PartitionKey`, `SequenceNumber`, `SubSequenceNumber`, `ShardId`, `ArrivalTime`, or `Data` for the
                        whole record.
                      enum:
                      - PartitionKey
                      - SequenceNumber
                      - SubSequenceNumber
                      - ShardId
                      - ArrivalTime
                      - Data
                      type: string
                    round:
                      default: false
                      description: |-
                        Whether a number is rounded to the digits of the column, and a time is cut to its date in UTC. Otherwise such a value is
                        rejected.
                      type: boolean
                  type: object
                  x-kubernetes-validations:
                  - message: 'metadata excludes field, epochUnit and encoding: remove them'
                    rule: '!has(self.metadata) || !has(self.field) && !has(self.epochUnit) && !has(self.encoding)'
                description: |-
                  The source of columns, by their names, such as `{country: {field: user.country}, key: {metadata: PartitionKey}}`. Other
                  columns take the field with their name, regardless of case. For OpenSearch and JSON Lines, each entry adds a field.
                maxProperties: 1000
                type: object
              onFailure:
                description: |-
                  On-failure destination: the stream or bucket for records that exceed the limits of `retry`. Without it, they are
                  discarded, and `anabranch pipe replay` can deliver them while the stream has them.
                properties:
                  payload:
                    description: |-
                      With `false`, the bucket gets only the position of each record and the error, as from a channel. Such dead letters cannot be
                      replayed. Defaults to true.
                    type: boolean
                  s3:
                    description: A bucket that receives each of these documents as an object.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentials:
                        description: |-
                          Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                          identity of the workers.
                        type: string
                      endpoint:
                        description: URL of the store. Defaults to that of AWS.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      expectedOwner:
                        description: ID of the AWS account that must own the bucket.
                        maxLength: 12
                        type: string
                      kmsKey:
                        description: ARN of the KMS key with which the store encrypts the files. Defaults to the setting of the bucket.
                        maxLength: 2048
                        type: string
                      prefix:
                        default: ''
                        description: Start of the names of all files, such as `clicks/`.
                        type: string
                      region:
                        default: us-east-1
                        description: AWS region of the bucket.
                        type: string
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
                    required:
                    - bucket
                    type: object
                  stream:
                    description: |-
                      Name of the dead-letter stream. It receives one JSON document for each batch: the failure record of AWS Lambda, with the
                      batch itself in `payload`. `anabranch pipe replay` sends the batches again.
                    maxLength: 128
                    type: string
                    x-kubernetes-validations:
                    - message: a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                      rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
                type: object
                x-kubernetes-validations:
                - message: onFailure needs exactly one of stream and s3
                  rule: has(self.stream) != has(self.s3)
                - message: 'onFailure.payload requires onFailure.s3: remove it'
                  rule: '!has(self.payload) || has(self.s3)'
              parallelism:
                default: 1
                description: |-
                  Number of batches of one shard that are processed at the same time. Records with the same partition key stay in order.
                  More than 1 requires `to.function`, `to.http` or `to.webhook`.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: parallelism must be between 1 and 10
                  rule: self >= 1 && self <= 10
              paused:
                default: false
                description: Whether the pipe is paused. It keeps its position.
                type: boolean
              retry:
                default:
                  bisect: true
                description: Error handling for records that the target rejects. While a target is unreachable, the pipe waits, whatever is set here.
                properties:
                  attempts:
                    description: |-
                      How often a batch is retried before it is dead-lettered or discarded. Defaults to no limit: a record that is always
                      rejected blocks its shard, and the condition `Blocked` names it.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: 'retry.attempts must be between 0 and 10000: remove it to retry without a limit'
                      rule: self >= 0 && self <= 10000
                  bisect:
                    default: true
                    description: |-
                      Whether a pipe to a function bisects a rejected batch until it has found the record at fault. Bisecting does not use up
                      `attempts`. Other targets always do.
                    type: boolean
                  maxAge:
                    description: Age at which a rejected record is dead-lettered or discarded, such as `12h` or `7d`. Defaults to no limit.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: 'retry.maxAge must be between 60s and 8760h: for example 12h. Remove it to retry without a limit'
                      rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 60000 && millis <= 8760 * 3600000)
                type: object
              source:
                description: A stream at AWS or at another server. It makes the pipe a mirror, which copies that stream into the stream of `to.stream`.
                properties:
                  arn:
                    description: ARN of the stream, such as `arn:aws:kinesis:eu-central-1:123456789012:stream/orders`.
                    maxLength: 256
                    type: string
                    x-kubernetes-validations:
                    - message: arn must look like arn:aws:kinesis:eu-central-1:123456789012:stream/orders
                      rule: self.matches('^arn:[a-z-]+:kinesis:[a-z0-9-]+:[0-9]+:stream/[a-zA-Z0-9_.-]{1,128}$')
                  consumerArn:
                    description: |-
                      ARN of a registered consumer of the stream, for enhanced fan-out. Without it, the pipe polls each shard once a second, and
                      shares the read limits of the shards with the other consumers that poll.
                    maxLength: 512
                    type: string
                  credentials:
                    description: |-
                      Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                      identity of the workers.
                    type: string
                  endpoint:
                    description: URL of the Kinesis API with the stream. Defaults to the hosts that the AWS SDKs choose for `arn`.
                    maxLength: 2048
                    type: string
                    x-kubernetes-validations:
                    - message: a URL must start with http:// or https://
                      rule: self.matches('^https?://.+')
                  externalId:
                    description: The external ID that the trust policy of `roleArn` requires.
                    maxLength: 1224
                    type: string
                    x-kubernetes-validations:
                    - message: externalId must have 2 to 1224 characters, each one of a-z, A-Z, 0-9 and _+=,.@:/-
                      rule: self.matches('^[a-zA-Z0-9_+=,.@:/-]{2,}$')
                  roleArn:
                    description: |-
                      ARN of an IAM role that the pipe assumes before it reads, such as `arn:aws:iam::123456789012:role/mirror`. The role must
                      trust the identity in `credentials`, or else that of the workers.
                    maxLength: 2048
                    type: string
                    x-kubernetes-validations:
                    - message: roleArn must look like arn:aws:iam::123456789012:role/mirror
                      rule: self.matches('^arn:[a-z-]+:iam::[0-9]+:role/[!-~]+$')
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
                required:
                - arn
                type: object
                x-kubernetes-validations:
                - message: consumerArn must be the ARN of a consumer of the stream in arn, as RegisterStreamConsumer returns it
                  rule: '!has(self.consumerArn) || self.consumerArn.startsWith(self.arn + ''/consumer/'')'
                - message: 'externalId requires roleArn: set it, or remove externalId'
                  rule: '!has(self.externalId) || has(self.roleArn)'
              standby:
                description: |-
                  Whether the pipe waits for `anabranch failover`, because a pipe with its name runs at the other site. After the first
                  failover of the pipe, the last failover decides which site runs it.
                type: boolean
              stream:
                description: Name of the stream in the Kinesis API. A pipe has either `stream` or `source`.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                  rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
              to:
                description: Where the records go. Exactly one target is set.
                maxProperties: 1
                minProperties: 1
                properties:
                  alertmanager:
                    description: A Prometheus Alertmanager. Each record is an alert. Delivery is at least once.
                    properties:
                      headers:
                        description: More headers of each request.
                        items:
                          description: A header of each request.
                          properties:
                            name:
                              description: Name of the header, such as `Authorization`.
                              maxLength: 128
                              type: string
                              x-kubernetes-validations:
                              - message: the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                                rule: self.matches('^[a-zA-Z0-9_.-]+$')
                            value:
                              description: The value.
                              type: string
                            valueFrom:
                              description: The entry of a Secret with the value.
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
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - message: a header needs exactly one of value and valueFrom
                            rule: has(self.value) != has(self.valueFrom)
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      resolveAfter:
                        description: |-
                          How long an alert without `endsAt` fires, such as `4h`. The pipe sends each alert once. Defaults to the `resolve_timeout` of
                          the Alertmanager.
                        maxLength: 16
                        type: string
                        x-kubernetes-validations:
                        - message: 'resolveAfter must be 1 to 9999 seconds, minutes, hours or days: for example 4h'
                          rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis > 0 && [1000, 60000, 3600000, 86400000].exists(unit, millis % unit == 0 && millis / unit <= 9999))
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
                        description: |-
                          URL of the Alertmanager, such as `http://alertmanager:9093`. Each record is a JSON object with `labels`, and optionally
                          `annotations`, `startsAt`, `endsAt` and `generatorURL`.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                    required:
                    - url
                    type: object
                  function:
                    description: A function for AWS Lambda, or a process that takes the same events over HTTP. Delivery is at least once.
                    properties:
                      args:
                        description: Replaces the command of the image. For images of AWS Lambda, this is the handler, such as `[app.handler]`.
                        items:
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      command:
                        description: Replaces the entrypoint of the image.
                        items:
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      env:
                        description: Environment variables, as in the `env` of a container. They can refer to Secrets.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      envFrom:
                        description: Secrets and `ConfigMap`s whose keys become environment variables, as in the `envFrom` of a container.
                        items:
                          description: An object whose keys become environment variables.
                          properties:
                            configMapRef:
                              description: A `ConfigMap`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            prefix:
                              description: Prefix of the names of the variables.
                              maxLength: 253
                              type: string
                            secretRef:
                              description: A Secret.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: each of envFrom needs exactly one of secretRef and configMapRef
                            rule: has(self.secretRef) != has(self.configMapRef)
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      image:
                        description: Container image of the function. Images for AWS Lambda run unchanged. Required in a cluster.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      podTemplate:
                        description: Metadata, identity, volumes and scheduling of the pods.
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
                          priorityClassName:
                            description: Priority class of the pods.
                            maxLength: 253
                            type: string
                          serviceAccountName:
                            description: '`ServiceAccount` of the pods. That of shard pods needs the Role of the chart''s account for shard pods, which is the default.'
                            maxLength: 253
                            minLength: 1
                            type: string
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
                      port:
                        description: |-
                          Port of a process that takes the events as `POST /`: of the container, or elsewhere of this machine. Without it, the
                          process asks for them with the Runtime API of AWS Lambda, as all of AWS's runtime clients do.
                        format: int32
                        maximum: 65535.0
                        minimum: 0.0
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
                      scale:
                        default:
                          max: 10
                          min: 1
                        description: Number of pods. Each pod processes one batch at a time.
                        properties:
                          max:
                            default: 10
                            description: Maximum number of pods. More than `parallelism` for each shard are never used.
                            format: int64
                            minimum: 0.0
                            type: integer
                            x-kubernetes-validations:
                            - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                              rule: self >= 1 && self <= 1000
                          min:
                            default: 1
                            description: Minimum number of pods. With 0, the function stops after five minutes without records. The next record starts it.
                            format: int64
                            minimum: 0.0
                            type: integer
                            x-kubernetes-validations:
                            - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                              rule: self >= 0 && self <= 1000
                        type: object
                        x-kubernetes-validations:
                        - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                          rule: self.min <= self.max
                      timeout:
                        default: 60s
                        description: How long one call may take, such as `30s`.
                        maxLength: 16
                        type: string
                        x-kubernetes-validations:
                        - message: 'timeout must be between 100ms and 15m: for example 30s'
                          rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 100 && millis <= 15 * 60000)
                      tumblingWindow:
                        description: 'Length of a tumbling window, such as `1m`. The calls of a window share a state, as in AWS Lambda. Requires `parallelism: 1`.'
                        maxLength: 16
                        type: string
                        x-kubernetes-validations:
                        - message: 'tumblingWindow must be between 1s and 15m: for example 1m'
                          rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 1000 && millis <= 15 * 60000)
                    type: object
                    x-kubernetes-validations:
                    - message: 'function.image is missing: in a cluster, the operator runs the function from its image'
                      rule: has(self.image)
                  http:
                    description: An HTTP endpoint, in the request format of Amazon Data Firehose. Delivery is at least once.
                    properties:
                      accessKey:
                        description: The value of the header `X-Amz-Firehose-Access-Key`.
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
                      headers:
                        description: More headers of each request.
                        items:
                          description: A header of each request.
                          properties:
                            name:
                              description: Name of the header, such as `Authorization`.
                              maxLength: 128
                              type: string
                              x-kubernetes-validations:
                              - message: the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                                rule: self.matches('^[a-zA-Z0-9_.-]+$')
                            value:
                              description: The value.
                              type: string
                            valueFrom:
                              description: The entry of a Secret with the value.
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
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - message: a header needs exactly one of value and valueFrom
                            rule: has(self.value) != has(self.valueFrom)
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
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
                        description: URL of the endpoint.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                    required:
                    - url
                    type: object
                  iceberg:
                    description: A table of Apache Iceberg. Each record is written exactly once.
                    properties:
                      awsCredentials:
                        description: |-
                          Name of a Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, for when neither the properties nor the catalog have
                          keys. Defaults to the AWS identity of the workers.
                        type: string
                      catalog:
                        description: URL of the REST catalog, such as `http://catalog:8181`.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      compression:
                        description: 'Compression of the Parquet files of a table: `Zstd`, `Snappy` or `None`. Defaults to `Zstd`.'
                        enum:
                        - Zstd
                        - Snappy
                        - None
                        type: string
                      create:
                        description: Creates the table and its namespace if they are missing, and rejects the records that violate the schema.
                        properties:
                          owner:
                            description: Stored in the table's property `anabranch.owner`. If set, the pipe writes to no table with another value or without one.
                            maxLength: 255
                            minLength: 1
                            type: string
                          partitionByHour:
                            description: A property with the format `date-time`. The table is partitioned by its hour, and records without it are rejected.
                            maxLength: 255
                            minLength: 1
                            type: string
                          schema:
                            description: The text of a JSON Schema of draft 4 or 7. Each of its properties becomes a column.
                            maxLength: 170000
                            minLength: 2
                            type: string
                        required:
                        - schema
                        type: object
                      credentials:
                        description: |-
                          Name of a Secret whose entries are more properties, such as `token`, `credential`, `s3.access-key-id` and
                          `s3.secret-access-key`.
                        type: string
                      properties:
                        additionalProperties:
                          type: string
                        description: 'Properties of the catalog and its store, as in other clients of Iceberg: `warehouse`, `s3.endpoint`, `s3.region`.'
                        type: object
                      table:
                        description: |-
                          Name of the table with its namespace, such as `web.clicks`. Without `create`, the table must exist. The fields of each
                          record, a JSON object, are written to the columns with the same names.
                        maxLength: 255
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: iceberg.table needs a namespace and a name, such as web.clicks
                          rule: self.matches('^[^.]+([.][^.]+)+$')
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
                    required:
                    - catalog
                    - table
                    type: object
                  opensearch:
                    description: An index in OpenSearch or Elasticsearch. Each record is a document with its own ID, so it is indexed exactly once.
                    properties:
                      apiKey:
                        description: An API key of Elasticsearch, in its encoded form.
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
                      aws:
                        description: Signs the requests with AWS Signature Version 4, for Amazon OpenSearch Service.
                        properties:
                          credentials:
                            description: |-
                              Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                              identity of the workers.
                            type: string
                          region:
                            description: AWS region of the domain or collection.
                            maxLength: 64
                            minLength: 1
                            type: string
                          service:
                            default: es
                            description: '`es` for a domain, or `aoss` for a serverless collection.'
                            enum:
                            - es
                            - aoss
                            type: string
                        required:
                        - region
                        type: object
                      headers:
                        description: More headers of each request.
                        items:
                          description: A header of each request.
                          properties:
                            name:
                              description: Name of the header, such as `Authorization`.
                              maxLength: 128
                              type: string
                              x-kubernetes-validations:
                              - message: the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                                rule: self.matches('^[a-zA-Z0-9_.-]+$')
                            value:
                              description: The value.
                              type: string
                            valueFrom:
                              description: The entry of a Secret with the value.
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
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - message: a header needs exactly one of value and valueFrom
                            rule: has(self.value) != has(self.valueFrom)
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      index:
                        description: Name of the index, alias or data stream.
                        maxLength: 255
                        minLength: 1
                        type: string
                      indexDate:
                        description: Appends a date to `index`, such as `logs-2026.01.31`.
                        properties:
                          field:
                            description: The field with the event time, such as `order.createdAt`. Defaults to the arrival time of the record.
                            maxLength: 255
                            minLength: 1
                            type: string
                          format:
                            default: '%Y.%m.%d'
                            description: Format of the date in UTC, as for `strftime`.
                            maxLength: 64
                            minLength: 1
                            type: string
                        type: object
                      password:
                        description: Password for basic authentication.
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
                      upsert:
                        description: Replaces and deletes documents by key. The key is the ID of the document. Without it, each record is a new document.
                        properties:
                          deleteWhen:
                            description: 'Patterns as in `filter`, such as `{data: {op: [delete]}}`. A record that matches one of them deletes its key.'
                            items:
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                          key:
                            description: |-
                              The key: columns for PostgreSQL, and fields such as `order.id` for OpenSearch. Records with the same key need the same
                              partition key, which keeps them in order.
                            items:
                              type: string
                            maxItems: 16
                            type: array
                            x-kubernetes-list-type: atomic
                            x-kubernetes-validations:
                            - message: upsert.key needs 1 to 16 names
                              rule: size(self) >= 1
                        required:
                        - key
                        type: object
                      url:
                        description: URL of the cluster, such as `https://opensearch:9200`.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      username:
                        description: User name for basic authentication.
                        type: string
                    required:
                    - index
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: set at most one of username, apiKey and aws
                      rule: '!(has(self.username) && has(self.apiKey)) && !(has(self.aws) && (has(self.username) || has(self.apiKey)))'
                    - message: 'upsert and indexDate are mutually exclusive, because a key would be in several indexes: remove one'
                      rule: '!(has(self.upsert) && has(self.indexDate))'
                  postgresql:
                    description: A table in PostgreSQL. Each record is written exactly once.
                    properties:
                      password:
                        description: The password, unless it is in `url`.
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
                      table:
                        description: |-
                          Name of the table, with its schema if it is not in the search path. The fields of each record, a JSON object, are written
                          to the columns with the same names.
                        maxLength: 127
                        minLength: 1
                        type: string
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
                      upsert:
                        description: Updates and deletes rows by key. The key columns need a primary key or a unique index. Without it, each record is inserted.
                        properties:
                          deleteWhen:
                            description: 'Patterns as in `filter`, such as `{data: {op: [delete]}}`. A record that matches one of them deletes its key.'
                            items:
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                          key:
                            description: |-
                              The key: columns for PostgreSQL, and fields such as `order.id` for OpenSearch. Records with the same key need the same
                              partition key, which keeps them in order.
                            items:
                              type: string
                            maxItems: 16
                            type: array
                            x-kubernetes-list-type: atomic
                            x-kubernetes-validations:
                            - message: upsert.key needs 1 to 16 names
                              rule: size(self) >= 1
                        required:
                        - key
                        type: object
                      url:
                        description: 'URL of the database: `postgresql://user@host:5432/database`. It takes `sslmode` and other parameters of libpq.'
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: url must look like postgresql://user@host:5432/database
                          rule: self.matches('^postgres(ql)?://.+')
                    required:
                    - table
                    - url
                    type: object
                  redshift:
                    description: A table in Amazon Redshift. Each record is written exactly once.
                    properties:
                      iamRole:
                        description: ARN of the role with which Redshift reads the files. Defaults to the default role of the cluster.
                        maxLength: 2048
                        type: string
                      password:
                        description: The password, unless it is in `url`.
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
                      staging:
                        description: Where the pipe puts the files that Redshift loads. They stay there.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentials:
                            description: |-
                              Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                              identity of the workers.
                            type: string
                          endpoint:
                            description: URL of the store. Defaults to that of AWS.
                            maxLength: 2048
                            type: string
                            x-kubernetes-validations:
                            - message: a URL must start with http:// or https://
                              rule: self.matches('^https?://.+')
                          expectedOwner:
                            description: ID of the AWS account that must own the bucket.
                            maxLength: 12
                            type: string
                          kmsKey:
                            description: ARN of the KMS key with which the store encrypts the files. Defaults to the setting of the bucket.
                            maxLength: 2048
                            type: string
                          prefix:
                            default: ''
                            description: Start of the names of all files, such as `clicks/`.
                            type: string
                          region:
                            default: us-east-1
                            description: AWS region of the bucket.
                            type: string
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
                        required:
                        - bucket
                        type: object
                      table:
                        description: |-
                          Name of the table, with its schema if it is not in the search path. The fields of each record, a JSON object, are written
                          to the columns with the same names.
                        maxLength: 127
                        minLength: 1
                        type: string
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
                        description: 'URL of the database: `postgresql://user@host:5439/database`.'
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: url must look like postgresql://user@host:5432/database
                          rule: self.matches('^postgres(ql)?://.+')
                    required:
                    - staging
                    - table
                    - url
                    type: object
                  s3:
                    description: Files in Amazon S3 or another store with its API. Each record is written exactly once.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      columns:
                        additionalProperties:
                          description: Type of a column, such as `bigint`, `decimal(10,2)` or `list<string>`.
                          maxLength: 4096
                          pattern: ^(boolean|int|bigint|float|double|string|binary|date|timestamp|decimal\(.+\)|(list|array|map|struct)<.+>)$
                          type: string
                        description: |-
                          The columns of Parquet files, such as `{id: bigint, sold: timestamp}`. The types are `boolean`, `int`, `bigint`, `float`,
                          `double`, `decimal(10,2)`, `string`, `binary`, `date`, `timestamp`, `list<int>`, `map<string,int>` and
                          `struct<a:int,b:string>`. A record that does not fit is rejected.
                        type: object
                      compression:
                        description: |-
                          Compression of files: `Gzip`, `Zstd` or `None`. Defaults to `Gzip` for `JsonLines` and `Text`, `Zstd` for `Parquet`, and `None`
                          for `Raw`.
                        enum:
                        - Gzip
                        - Zstd
                        - None
                        type: string
                      credentials:
                        description: |-
                          Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                          identity of the workers.
                        type: string
                      endpoint:
                        description: URL of the store. Defaults to that of AWS.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      expectedOwner:
                        description: ID of the AWS account that must own the bucket.
                        maxLength: 12
                        type: string
                      format:
                        default: JsonLines
                        description: |-
                          Format of the files. `JsonLines`: each document is a line. `Parquet`: the fields of the documents become columns. `Raw`:
                          the bytes of the records, one after another. `Text`: records in UTF-8, each with a line feed at its end.
                        enum:
                        - JsonLines
                        - Parquet
                        - Raw
                        - Text
                        type: string
                      inferColumns:
                        description: |-
                          Whether other fields become columns of Parquet files too. Each keeps the type that it has in the first file. Defaults to
                          true without `columns`, and to false with it.
                        type: boolean
                      keyTemplate:
                        description: |-
                          The key of each file, in place of `prefix` and the folders, such as `clicks/!{yyyy}/!{MM}/!{dd}/!{HH}!{mm}!{extension}`. The
                          time is that of the batch, in UTC. The pipe adds a unique suffix before the extension.
                        maxLength: 4096
                        minLength: 1
                        type: string
                      kmsKey:
                        description: ARN of the KMS key with which the store encrypts the files. Defaults to the setting of the bucket.
                        maxLength: 2048
                        type: string
                      onlyJson:
                        description: Whether a document that is not JSON is rejected.
                        type: boolean
                      partitionBy:
                        description: |-
                          Paths of fields, columns of `mapping` or partition keys of `transform`, whose values become folders, such as `country=de/`.
                          Without this and `partitionByTime`, the folders are the time of arrival in UTC, from `arrival_year=2026/` to `arrival_hour=12/`.
                        items:
                          type: string
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      partitionByTime:
                        description: Folders by time, within those of `partitionBy`.
                        properties:
                          field:
                            description: Path of the field with the event time, or a column of `mapping`. Defaults to the time of arrival.
                            maxLength: 255
                            minLength: 1
                            type: string
                          period:
                            default: Hour
                            description: 'The innermost folder: `Year`, `Month`, `Day` or `Hour`.'
                            enum:
                            - Year
                            - Month
                            - Day
                            - Hour
                            type: string
                        type: object
                      prefix:
                        default: ''
                        description: Start of the names of all files, such as `clicks/`.
                        type: string
                      region:
                        default: us-east-1
                        description: AWS region of the bucket.
                        type: string
                      storageClass:
                        description: Storage class of the files, such as `INTELLIGENT_TIERING`. Defaults to that of the store.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: storageClass needs a name such as STANDARD or INTELLIGENT_TIERING
                          rule: self.matches('^[A-Z_]+$')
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
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'columns requires format Parquet: set the format, or remove it'
                      rule: '!has(self.columns) || self.format == ''Parquet'''
                    - message: 'keyTemplate replaces prefix, partitionBy and partitionByTime: remove them'
                      rule: '!has(self.keyTemplate) || (!has(self.prefix) || self.prefix == '''') && !has(self.partitionBy) && !has(self.partitionByTime)'
                  sns:
                    description: A topic of Amazon SNS. Each record is a message. Delivery is at least once.
                    properties:
                      credentials:
                        description: |-
                          Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
                          identity of the workers.
                        type: string
                      endpoint:
                        description: URL of the SNS API. Defaults to that of AWS in the region of the topic.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      subject:
                        description: Subject of the messages, for subscriptions by email.
                        maxLength: 99
                        minLength: 1
                        type: string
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
                      topicArn:
                        description: ARN of the topic, such as `arn:aws:sns:eu-central-1:123456789012:alerts`.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: topicArn must look like arn:aws:sns:eu-central-1:123456789012:alerts
                          rule: self.matches('^arn:[a-z-]+:sns:[a-z0-9-]+:[0-9]+:[^:]+$')
                    required:
                    - topicArn
                    type: object
                  stream:
                    description: Another stream, here, on another server or on AWS. Delivery is at least once.
                    properties:
                      create:
                        description: |-
                          Whether a mirror creates the stream with the settings of its source, if it is missing. A mirror does not replace a stream that
                          was deleted. Defaults to true on a single server. In a cluster it defaults to false, and true requires the permission to create
                          the `DataStream`.
                        type: boolean
                      credentials:
                        description: |-
                          Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`, for `endpoint`.
                          Defaults to the AWS identity of the workers.
                        type: string
                      endpoint:
                        description: |-
                          URL of the Kinesis API with the stream, such as `https://kinesis.eu-central-1.amazonaws.com`. Defaults to the server
                          of the pipe.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      name:
                        description: Name of the stream. The records keep their partition keys.
                        maxLength: 128
                        type: string
                        x-kubernetes-validations:
                        - message: a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                          rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
                      region:
                        description: AWS region of the stream. Defaults to that of the pipe.
                        type: string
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
                    required:
                    - name
                    type: object
                  webhook:
                    description: An HTTP endpoint that gets one request for each record, with its data as the body. Delivery is at least once.
                    properties:
                      headers:
                        description: More headers of each request.
                        items:
                          description: A header of each request.
                          properties:
                            name:
                              description: Name of the header, such as `Authorization`.
                              maxLength: 128
                              type: string
                              x-kubernetes-validations:
                              - message: the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                                rule: self.matches('^[a-zA-Z0-9_.-]+$')
                            value:
                              description: The value.
                              type: string
                            valueFrom:
                              description: The entry of a Secret with the value.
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
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - message: a header needs exactly one of value and valueFrom
                            rule: has(self.value) != has(self.valueFrom)
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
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
                        description: URL of the endpoint.
                        maxLength: 2048
                        type: string
                        x-kubernetes-validations:
                        - message: a URL must start with http:// or https://
                          rule: self.matches('^https?://.+')
                      urlFrom:
                        description: The entry of a Secret with the URL, if the URL contains a token.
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
                    type: object
                    x-kubernetes-validations:
                    - message: a webhook needs exactly one of url and urlFrom
                      rule: has(self.url) != has(self.urlFrom)
                type: object
              transform:
                description: |-
                  A function that changes the records before they are sent. It takes the events of a data transformation in Amazon Data
                  Firehose, and returns each record as `Ok` with new data, `Dropped` or `ProcessingFailed`.
                properties:
                  args:
                    description: Replaces the command of the image. For images of AWS Lambda, this is the handler, such as `[app.handler]`.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  command:
                    description: Replaces the entrypoint of the image.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  env:
                    description: Environment variables, as in the `env` of a container. They can refer to Secrets.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  envFrom:
                    description: Secrets and `ConfigMap`s whose keys become environment variables, as in the `envFrom` of a container.
                    items:
                      description: An object whose keys become environment variables.
                      properties:
                        configMapRef:
                          description: A `ConfigMap`.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        prefix:
                          description: Prefix of the names of the variables.
                          maxLength: 253
                          type: string
                        secretRef:
                          description: A Secret.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: each of envFrom needs exactly one of secretRef and configMapRef
                        rule: has(self.secretRef) != has(self.configMapRef)
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  image:
                    description: Container image of the function. Images for AWS Lambda run unchanged. Required in a cluster.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  podTemplate:
                    description: Metadata, identity, volumes and scheduling of the pods.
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
                      priorityClassName:
                        description: Priority class of the pods.
                        maxLength: 253
                        type: string
                      serviceAccountName:
                        description: '`ServiceAccount` of the pods. That of shard pods needs the Role of the chart''s account for shard pods, which is the default.'
                        maxLength: 253
                        minLength: 1
                        type: string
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
                  port:
                    description: |-
                      Port of a process that takes the events as `POST /`: of the container, or elsewhere of this machine. Without it, the
                      process asks for them with the Runtime API of AWS Lambda, as all of AWS's runtime clients do.
                    format: int32
                    maximum: 65535.0
                    minimum: 0.0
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
                  scale:
                    default:
                      max: 10
                      min: 1
                    description: Number of pods. Each pod processes one batch at a time.
                    properties:
                      max:
                        default: 10
                        description: Maximum number of pods. More than `parallelism` for each shard are never used.
                        format: int64
                        minimum: 0.0
                        type: integer
                        x-kubernetes-validations:
                        - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                          rule: self >= 1 && self <= 1000
                      min:
                        default: 1
                        description: Minimum number of pods. With 0, the function stops after five minutes without records. The next record starts it.
                        format: int64
                        minimum: 0.0
                        type: integer
                        x-kubernetes-validations:
                        - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                          rule: self >= 0 && self <= 1000
                    type: object
                    x-kubernetes-validations:
                    - message: scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000
                      rule: self.min <= self.max
                  timeout:
                    default: 60s
                    description: How long one call may take, such as `30s`.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: 'timeout must be between 100ms and 15m: for example 30s'
                      rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 100 && millis <= 15 * 60000)
                  tumblingWindow:
                    description: 'Length of a tumbling window, such as `1m`. The calls of a window share a state, as in AWS Lambda. Requires `parallelism: 1`.'
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: 'tumblingWindow must be between 1s and 15m: for example 1m'
                      rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis >= 1000 && millis <= 15 * 60000)
                type: object
                x-kubernetes-validations:
                - message: 'function.image is missing: in a cluster, the operator runs the function from its image'
                  rule: has(self.image)
            required:
            - to
            type: object
            x-kubernetes-validations:
            - message: 'parallelism above 1 requires to.function, to.http or to.webhook: remove it'
              rule: self.parallelism == 1 || !(has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) || has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.sns))
            - message: 'transform and to.function are mutually exclusive: let the function change the records itself'
              rule: '!has(self.transform) || has(self.to.http) || has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) || has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.webhook) || has(self.to.sns)'
            - message: 'functions and streams get records unchanged: remove decode'
              rule: '!has(self.decode) || has(self.to.http) || has(self.to.alertmanager) || has(self.to.s3) || has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.webhook) || has(self.to.sns)'
            - message: 'decode Debezium requires postgresql or opensearch with upsert: set upsert.key to the primary key of the source table'
              rule: '!has(self.decode) || self.decode != ''Debezium'' || has(self.to.postgresql) && has(self.to.postgresql.upsert) || has(self.to.opensearch) && has(self.to.opensearch.upsert)'
            - message: 'decode DynamoDB cannot upsert into opensearch, where an older change could replace a newer one: use postgresql, or remove upsert'
              rule: '!has(self.decode) || self.decode != ''DynamoDB'' || !has(self.to.opensearch) || !has(self.to.opensearch.upsert)'
            - message: 'list requires decode JsonList: set it, or remove list'
              rule: '!has(self.list) || has(self.decode) && self.decode == ''JsonList'''
            - message: 'mapping requires postgresql, opensearch, iceberg, redshift, or s3 with JsonLines or Parquet: remove it'
              rule: '!has(self.mapping) || has(self.to.s3) && !(self.to.s3.format in [''Raw'', ''Text'']) || has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift)'
            - message: 'onFailure.stream must not be the stream that the pipe reads: name another stream'
              rule: '!has(self.onFailure) || !has(self.onFailure.stream) || !has(self.stream) || self.onFailure.stream != self.stream'
            - message: a pipe needs exactly one of stream, for a stream of this server, and source, for a stream elsewhere
              rule: has(self.stream) != has(self.source)
            - message: 'a pipe with source requires to.stream without an endpoint: for another target, add a second pipe that reads the copy'
              rule: '!has(self.source) || has(self.to.stream) && !has(self.to.stream.endpoint)'
            - message: 'only a pipe with source creates its stream: remove to.stream.create'
              rule: has(self.source) || !has(self.to.stream) || !has(self.to.stream.create)
          status:
            default:
              observedGeneration: -1
            description: Observed state of the pipe.
            properties:
              conditions:
                description: '`Ready`: all records are being processed. `Blocked`: the target rejects a record, and the pipe does not skip it.'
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
              functionReplicas:
                description: Number of pods that the function needs for the current load, within `to.function.scale`.
                format: int64
                minimum: 0.0
                type: integer
              lag:
                description: How long the oldest record that is not processed has been waiting, such as `3m`.
                type: string
              lastError:
                description: When the last error began, and its text. It stays here after the pipe has resumed.
                type: string
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              rate:
                description: Records that the target has accepted per second in the last minute, such as `1200/s`.
                type: string
              state:
                description: What the pipe does, or what is wrong, in one sentence.
                type: string
              targetDifferences:
                description: The settings in which the target of a mirror does not fit its source.
                items:
                  description: A setting in which the target of a mirror does not fit its source.
                  properties:
                    field:
                      description: The field of a `DataStream`, such as `maxRecordSize`. It is `streamName` if the target does not exist.
                      type: string
                    isSevere:
                      description: Whether the difference can block a record, or break the order of a partition key.
                      type: boolean
                    message:
                      description: What follows from the difference.
                      type: string
                    source:
                      description: The value at the source.
                      type: string
                    target:
                      description: The value at the target.
                      type: string
                  required:
                  - field
                  - isSevere
                  - message
                  - source
                  - target
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        title: Pipe
        type: object
        x-kubernetes-validations:
        - message: the name of a Pipe must have at most 52 characters, in a cluster each one of a-z, 0-9 and '-', and first a letter
          rule: self.metadata.name.matches('^[a-z][a-z0-9-]{0,51}$')
    selectableFields:
    - jsonPath: .spec.stream
    served: true
    storage: true
    subresources:
      status: {}
