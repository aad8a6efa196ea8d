# says: objectStore.restoreTo requires objectStore.restore IfEmpty
objectStore: {url: s3://streams, restoreTo: "2026-01-31T12:00:00Z"}
