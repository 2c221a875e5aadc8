# Three members for `cfgctl cluster create` and `cfgctl join` (see docs/operate/kubernetes.md). Replace the image with your own.
# Do not apply it over ../members.yaml, whose cluster needs its certificates.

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
            # The root of a volume belongs to root and may contain lost+found.
            - {name: CFGSTORE_DATA_DIR, value: /var/lib/cfgstore/data}
            # A pod with an empty volume is not ready, and serves no data, until it has created or joined a cluster.
            - {name: ETCD_REQUIRE_MEMBERSHIP, value: "true"}
            # The probes use this port, because they have no certificate.
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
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
      volumes:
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
