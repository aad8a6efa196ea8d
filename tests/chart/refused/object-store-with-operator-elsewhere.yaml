# says: objectStore requires an operator in this namespace
objectStore: {url: s3://streams}
operator: {enabled: false, elsewhere: {namespace: central}}
