# A php-fpm application whose pods join the cluster with a token (see docs/operate/kubernetes.md). Replace the image with your
# own, and add your web server.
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
      # A Service named redis would set REDIS_PORT, which the application reads unless that variable is stored.
      enableServiceLinks: false
      # Any user id works. This is www-data in Debian.
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: php-fpm
          image: registry.example.org/shop:TAG
          # `command` replaces the image's ENTRYPOINT, so your own command belongs in `args`.
          command: [cfgctl, entrypoint]
          args: [php-fpm]
          env:
            - {name: CFGSTORE_ENVIRONMENT, value: shop/prod}
            - {name: CFGSTORE_JOIN_TOKEN_FILE, value: /run/join/token}
            # A new pod starts from this copy while the cluster does not answer.
            - {name: CFGSTORE_OUTAGE_COPY, value: /run/outage-copy/copy}
            # Without a copy, it waits unready, which is quicker than the kubelet's restarts.
            - {name: CFGSTORE_START_TIMEOUT, value: 1h}
          ports:
            - {name: fastcgi, containerPort: 9000}
          # A pod whose copy has an outdated password must not become ready. Outside Laravel, name another command
          # that logs in to your database. The timeout covers the 20 seconds for which PHP waits for the entrypoint.
          startupProbe:
            exec: {command: [php, artisan, "db:monitor"]}
            periodSeconds: 3
            timeoutSeconds: 25
            failureThreshold: 1200
          # php-fpm starts only when the keys and the environment are readable. A later outage does not fail this probe.
          readinessProbe:
            tcpSocket: {port: fastcgi}
            periodSeconds: 2
          # Requests arrive until every proxy has learned that the pod is ending.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          # Without a request, a pod on a busy node joins too slowly, and starts from the copy.
          resources:
            requests: {cpu: 100m}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: cfgstore, mountPath: /var/lib/cfgstore}
            - {name: shm, mountPath: /dev/shm}
            - {name: tmp, mountPath: /tmp}
            - {name: token, mountPath: /run/join, readOnly: true}
            - {name: outage-copy, mountPath: /run/outage-copy, readOnly: true}
            # What Laravel writes.
            - {name: laravel, mountPath: /var/www/html/storage/framework/cache, subPath: cache}
            - {name: laravel, mountPath: /var/www/html/storage/framework/sessions, subPath: sessions}
            - {name: laravel, mountPath: /var/www/html/storage/framework/views, subPath: views}
            - {name: laravel, mountPath: /var/www/html/storage/logs, subPath: logs}
      volumes:
        # The pod's identity and its last copy of the keys, so that the container can restart during an outage.
        - name: cfgstore
          emptyDir: {}
        # A mirror needs space for two copies of the keys, and the default /dev/shm has 64 MiB.
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
        # For PHP's uploads and OPcache's lock file.
        - name: tmp
          emptyDir: {}
        - name: laravel
          emptyDir: {}
        - name: token
          secret: {secretName: shop-token}
        - name: outage-copy
          secret: {secretName: shop-copy, optional: true}
