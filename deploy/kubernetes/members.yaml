# For a new cluster, prefer token/members.yaml, whose certificates renew themselves.
#
# A cluster of three members, with TLS. docs/other/containers.md creates its Secret. Replace the image with your own.

# Gives each member its name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: cfgstore-members
spec:
  clusterIP: None
  # No member is ready before it has found another one.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: cfgstore
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# One address for cfgctl and the clients of etcd, which leads to a ready member.
apiVersion: v1
kind: Service
metadata:
  name: cfgstore
spec:
  selector:
    app.kubernetes.io/name: cfgstore
  ports:
    - {name: client, port: 2379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cfgstore
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: cfgstore
---
# The peer port gives access to all data, even with users, so only members may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cfgstore
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: cfgstore
  ingress:
    - ports: [{port: 2379}, {port: 2381}]
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: cfgstore
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cfgstore
spec:
  serviceName: cfgstore-members
  # To change this number, also add or remove the member with cfgctl.
  replicas: 3
  # The default would wait for the first member to become ready, which takes a second one.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: cfgstore
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cfgstore
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          # A preference lets the members start on fewer than three nodes. They then do not survive the loss of each.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: cfgstore
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # The default would open the private files to the group at every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: cfgstored
          image: registry.example.org/cfgstore:TAG
          command: [cfgstored]
          env:
            - name: ETCD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DOMAIN, value: "cfgstore-members.$(NAMESPACE).svc"}
            # The root of a volume belongs to root and may contain lost+found.
            - {name: CFGSTORE_DATA_DIR, value: /var/lib/cfgstore/data}
            # The members refuse the network until `cfgctl auth init` has run in one of their pods.
            # The Secret has this setting, so that applying this file does not close an older cluster.
            - name: ETCD_SECURE
              valueFrom: {secretKeyRef: {name: cfgstore-members, key: secure, optional: true}}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "https://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "https://0.0.0.0:2380"}
            # The probes use this port, because they have no certificate.
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "https://$(ETCD_NAME).$(DOMAIN):2379"}
            - name: ETCD_INITIAL_CLUSTER
              value: "cfgstore-0=https://cfgstore-0.$(DOMAIN):2380,\
                cfgstore-1=https://cfgstore-1.$(DOMAIN):2380,\
                cfgstore-2=https://cfgstore-2.$(DOMAIN):2380"
            - {name: ETCD_CERT_FILE, value: /etc/cfgstore/tls/member.crt}
            - {name: ETCD_KEY_FILE, value: /etc/cfgstore/tls/member.key}
            - {name: ETCD_TRUSTED_CA_FILE, value: /etc/cfgstore/tls/ca.crt}
            - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
            - {name: ETCD_PEER_CERT_FILE, value: /etc/cfgstore/tls/peer.crt}
            - {name: ETCD_PEER_KEY_FILE, value: /etc/cfgstore/tls/peer.key}
            - {name: ETCD_PEER_TRUSTED_CA_FILE, value: /etc/cfgstore/tls/peer-ca.crt}
            # A restarted pod has a new address, which DNS may not give yet. Only members have a certificate of this authority.
            - {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
            # Change this to "existing" when all members have started once. docs/other/manual-cluster.md says why.
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: new}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: 24h}
            # The memory below is sized for this quota of 256 MiB.
            - {name: ETCD_QUOTA_BACKEND_BYTES, value: "268435456"}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # /livez needs no other member, so the loss of the majority restarts nobody.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update must wait until the others have found the new address, or the next stop ends the majority.
          readinessProbe:
            httpGet: {path: "/readyz?reachable=true", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/cfgstore}
            - {name: shm, mountPath: /dev/shm}
            # Without subPath, the files follow changes of the Secret.
            - {name: tls, mountPath: /etc/cfgstore/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: cfgstore-members}
        # A mirror needs space for two copies of the store, and the default /dev/shm has 64 MiB.
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
