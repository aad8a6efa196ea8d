# says: tls.only requires tls.secretName
tls: {only: true}
