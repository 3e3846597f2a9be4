# Strimzi's topic and user operators, for the Helm release `goatq` in the same namespace.
# See docs/operate/declarative.md.

# The topic operator reads the CA certificate from the chart's Secret, which Strimzi's own Role does not allow.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: goatq-topic-operator }
rules:
  - { apiGroups: [""], resources: [secrets], resourceNames: [goatq-tls], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: goatq-topic-operator }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: goatq-topic-operator }
subjects: [{ kind: ServiceAccount, name: strimzi-topic-operator }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: goatq-topic-operator }
spec:
  # Two instances must not run at once.
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: goatq-topic-operator }
  template:
    metadata:
      labels: { app.kubernetes.io/name: goatq-topic-operator }
    spec:
      serviceAccountName: strimzi-topic-operator
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      volumes: [{ name: tmp, emptyDir: {} }]
      containers:
        - name: operator
          image: quay.io/strimzi/operator:1.2.0
          args: [/opt/strimzi/bin/topic_operator_run.sh]
          env:
            - { name: STRIMZI_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: STRIMZI_KAFKA_BOOTSTRAP_SERVERS, value: "goatq:9092" }
            - { name: STRIMZI_RESOURCE_LABELS, value: strimzi.io/cluster=goatq }
            - { name: STRIMZI_CLUSTER_NAMESPACE, value: $(STRIMZI_NAMESPACE) }
            - { name: STRIMZI_TLS_TRUSTED_CERTS_SECRET_NAME, value: goatq-tls }
            - { name: STRIMZI_SECURITY_PROTOCOL, value: SASL_SSL }
            - { name: STRIMZI_SASL_ENABLED, value: "true" }
            - { name: STRIMZI_SASL_MECHANISM, value: scram-sha-512 }
            - { name: STRIMZI_SASL_USERNAME, value: strimzi }
            - name: STRIMZI_SASL_PASSWORD
              valueFrom: { secretKeyRef: { name: goatq-user-passwords, key: password-strimzi } }
          readinessProbe: { httpGet: { path: /ready, port: 8080 } }
          livenessProbe: { httpGet: { path: /healthy, port: 8080 }, initialDelaySeconds: 60 }
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: tmp, mountPath: /tmp }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: goatq-user-operator }
spec:
  # Two instances must not run at once.
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: goatq-user-operator }
  template:
    metadata:
      labels: { app.kubernetes.io/name: goatq-user-operator }
    spec:
      serviceAccountName: strimzi-user-operator
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      volumes: [{ name: tmp, emptyDir: {} }]
      containers:
        - name: operator
          image: quay.io/strimzi/operator:1.2.0
          args: [/opt/strimzi/bin/user_operator_run.sh]
          env:
            - { name: STRIMZI_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: STRIMZI_KAFKA_BOOTSTRAP_SERVERS, value: "goatq:9092" }
            - { name: STRIMZI_LABELS, value: strimzi.io/cluster=goatq }
            # The operator deletes the password, ACLs and quotas of every other user that has no KafkaUser.
            - { name: STRIMZI_IGNORED_USERS_PATTERN, value: 'inter_broker_user|admin|strimzi|terraform|ANONYMOUS|\*' }
            - { name: STRIMZI_CLUSTER_CA_CERT_SECRET_NAME, value: goatq-tls }
            # Both names are required, but the Secrets need to exist only for users with certificates.
            - { name: STRIMZI_CA_CERT_NAME, value: goatq-clients-ca-cert }
            - { name: STRIMZI_CA_KEY_NAME, value: goatq-clients-ca }
            - name: PASSWORD
              valueFrom: { secretKeyRef: { name: goatq-user-passwords, key: password-strimzi } }
            # The operator logs this value, so it holds only a reference to the password.
            - name: STRIMZI_KAFKA_ADMIN_CLIENT_CONFIGURATION
              value: |
                config.providers=env
                config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
                security.protocol=SASL_SSL
                sasl.mechanism=SCRAM-SHA-512
                sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                  username="strimzi" password="${env:PASSWORD}";
          readinessProbe: { httpGet: { path: /ready, port: 8081 } }
          livenessProbe: { httpGet: { path: /healthy, port: 8081 }, initialDelaySeconds: 60 }
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: tmp, mountPath: /tmp }]
