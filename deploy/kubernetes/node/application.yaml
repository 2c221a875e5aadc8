# One agent on each node for all pods of a php-fpm application, in place of the sidecar of ../application.yaml (see
# docs/other/containers.md). Replace the images with your own, and add your web server. The namespace must allow hostPath.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: shop-cfgstore
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: shop-cfgstore
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop-cfgstore
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The agent admits its own user, so it runs as the application's: www-data, which is 82 in Alpine.
      securityContext:
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # The kubelet creates the directory for root.
        - name: own-directory
          image: registry.example.org/cfgstore:TAG
          command: [chown, "33:33", /run/cfgstore]
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [CHOWN]}
          volumeMounts:
            - {name: cfgstore, mountPath: /run/cfgstore}
      containers:
        - name: cfgstore-agent
          image: registry.example.org/cfgstore:TAG
          command:
            - cfgstored
            - --endpoints=https://cfgstore-0.$(DOMAIN):2379,https://cfgstore-1.$(DOMAIN):2379,https://cfgstore-2.$(DOMAIN):2379
            - --cacert=/etc/cfgstore/tls/ca.crt
            - --cert=/etc/cfgstore/tls/shop.crt
            - --key=/etc/cfgstore/tls/shop.key
            - --data-dir=/var/lib/cfgstore/agent
            - --socket=/run/cfgstore/agent.sock
            - --mirror-dir=/run/cfgstore/mirror
            - --listen-metrics-urls=http://0.0.0.0:2381
          env:
            # The namespace of the members. Give it a value if it is not that of this pod.
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DOMAIN, value: "cfgstore-members.$(NAMESPACE).svc"}
          ports:
            - {name: agent-metrics, containerPort: 2381}
          # An upgrade goes on to the next node only when this agent has data.
          readinessProbe:
            httpGet: {path: /readyz, port: agent-metrics}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: agent-metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: agent-data, mountPath: /var/lib/cfgstore}
            - {name: cfgstore, mountPath: /run/cfgstore}
            - {name: agent-tls, mountPath: /etc/cfgstore/tls, readOnly: true}
      volumes:
        # The socket and the mirror. The node's /run is a tmpfs, which needs space for two copies of the store.
        - name: cfgstore
          hostPath: {path: /run/cfgstore/shop, type: DirectoryOrCreate}
        - name: agent-data
          emptyDir: {}
        - name: agent-tls
          secret: {secretName: shop-cfgstore}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-cfgstore
data:
  cfgstore-agent.ini: |
    cfgstore.endpoints = unix:///run/cfgstore/agent.sock
    cfgstore.mirror_dir = /run/cfgstore/mirror
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # On a new node, this pod may start before the agent. The kubelet repeats the read until the node has data.
        - name: await-cfgstore
          # Your application, on the image of deploy/php.Dockerfile.
          image: &image registry.example.org/shop:TAG
          command: [php, -r, "(new Cfgstore\\Client(timeout: 60.0))->revision();"]
          env: &env
            # Without its settings, the pod fails instead of starting an empty store of its own.
            - {name: CFGSTORE_REQUIRE_ENDPOINTS, value: "1"}
            # For cfgctl.
            - {name: CFGSTORE_ENDPOINTS, value: "unix:///run/cfgstore/agent.sock"}
          securityContext: &security
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            # Not read-only: PHP counts its requests in the mirror's directory.
            - {name: cfgstore, mountPath: /run/cfgstore}
            - {name: settings, mountPath: /usr/local/etc/php/conf.d/cfgstore-agent.ini, subPath: cfgstore-agent.ini}
      containers:
        - name: php-fpm
          image: *image
          # This replaces the image's `cfgctl entrypoint`, which would start a second agent.
          command: [php-fpm]
          ports:
            - {name: fastcgi, containerPort: 9000}
          env: *env
          securityContext: *security
          volumeMounts: *mounts
      volumes:
        - name: cfgstore
          hostPath: {path: /run/cfgstore/shop, type: DirectoryOrCreate}
        - name: settings
          configMap: {name: shop-cfgstore}
