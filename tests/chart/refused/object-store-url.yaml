# says: url
objectStore: {url: streams/production}
