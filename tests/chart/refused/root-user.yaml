# says: podUser
podUser: 0
