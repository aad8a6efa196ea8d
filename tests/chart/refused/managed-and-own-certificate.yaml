# says: internalTls.managed and internalTls.secretName are mutually exclusive
internalTls: {managed: true, secretName: own}
