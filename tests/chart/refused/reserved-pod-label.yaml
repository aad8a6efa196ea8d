# says: app.kubernetes.io/component
worker: {podLabels: {app.kubernetes.io/component: gateway}}
