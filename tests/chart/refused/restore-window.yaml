# says: restoreWindow
objectStore: {url: s3://streams, restoreWindow: 6h}
