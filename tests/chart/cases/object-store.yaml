# A restore from a server with a private CA.
objectStore:
  url: s3://streams/production
  endpoint: https://s3.example.com:9000
  region: us-east-1
  credentialsSecretName: bucket-keys
  serviceAccountAnnotations: {example.com/role: backup}
  ca: {secretName: bucket-ca}
  recoveryKeySecretName: recovery-key
  restore: IfEmpty
  restoreTo: "2026-01-31T12:00:00Z"
