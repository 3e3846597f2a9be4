controller: { replicaCount: 3, controllerOnly: true, autoJoin: true }
broker: { replicaCount: 2 }
listenerMigration: { step: use, protocol: SSL }
