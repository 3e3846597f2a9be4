controller: { replicaCount: 5 }
listeners: { client: { protocol: SASL_SSL }, interbroker: { protocol: SSL } }
allowInsecureListeners: false
existingKraftSecret: logins
tls: { existingSecret: own }
sasl: { existingSecret: logins, enabledMechanisms: "PLAIN,SCRAM-SHA-512" }
authorization: { enabled: true, superUsers: ["User:CN=nodes"] }
