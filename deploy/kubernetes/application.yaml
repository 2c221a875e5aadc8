# For a cluster from `cfgctl cluster create`, use token/application.yaml, which needs only a token.
#
# A php-fpm application with an agent beside it, which follows the cluster of members.yaml (see docs/other/containers.md).
# Replace both images with your own, and add your web server. It needs Kubernetes 1.29 or newer.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-cfgstore
data:
  # With mirror_dir, new workers also find the mirror while the agent restarts.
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
      # The agent admits its own user, so both containers run as www-data, which is 82 in Alpine.
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: cfgstore-agent
          # This makes it a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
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
          # The application starts when the mirror has data. A later outage of the members fails neither probe.
          startupProbe:
            httpGet: {path: /readyz, port: agent-metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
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
      containers:
        - name: php-fpm
          # Your application, on the image of deploy/php.Dockerfile.
          image: registry.example.org/shop:TAG
          # This replaces the image's `cfgctl entrypoint`, which would start a second agent.
          command: [php-fpm]
          ports:
            - {name: fastcgi, containerPort: 9000}
          env:
            # Without its settings, the pod fails instead of starting an empty store of its own.
            - {name: CFGSTORE_REQUIRE_ENDPOINTS, value: "1"}
            # For cfgctl.
            - {name: CFGSTORE_ENDPOINTS, value: "unix:///run/cfgstore/agent.sock"}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Not read-only: PHP counts its requests in the mirror's directory.
            - {name: cfgstore, mountPath: /run/cfgstore}
            - {name: settings, mountPath: /usr/local/etc/php/conf.d/cfgstore-agent.ini, subPath: cfgstore-agent.ini}
      volumes:
        # The socket and the mirror, which needs space for two copies of the store.
        - name: cfgstore
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
        - name: agent-data
          emptyDir: {}
        - name: agent-tls
          secret: {secretName: shop-cfgstore}
        - name: settings
          configMap: {name: shop-cfgstore}
