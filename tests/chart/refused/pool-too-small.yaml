# says: pool.replicas is 1, but each new stream needs 3 pods
pool: {replicas: 1}
