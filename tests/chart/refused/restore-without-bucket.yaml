# says: objectStore.restore requires objectStore.url
objectStore: {restore: IfEmpty}
