controller: { autoJoin: true }
listenerMigration: { step: open }
