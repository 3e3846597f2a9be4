controller: { replicaCount: 3 }
broker: { replicaCount: 1 }
listenerMigration: { step: close }
authorization: { enabled: true }
