# The queue workers of application.yaml, which explains the common settings.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-worker
spec:
  replicas: 2
  # A worker has no readiness probe. With this delay, pods that fail soon after their start stop a rollout.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: shop-worker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop-worker
    spec:
      # Allow for your longest job, and a few seconds for the agent to sign off.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: registry.example.org/shop:TAG
          command: [cfgctl, entrypoint]
          args: [php, artisan, "queue:work"]
          env:
            - {name: CFGSTORE_ENVIRONMENT, value: shop/prod}
            - {name: CFGSTORE_JOIN_TOKEN_FILE, value: /run/join/token}
            - {name: CFGSTORE_OUTAGE_COPY, value: /run/outage-copy/copy}
          startupProbe:
            exec: {command: [php, artisan, "db:monitor"]}
            periodSeconds: 3
            timeoutSeconds: 25
            failureThreshold: 1200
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
            - {name: laravel, mountPath: /var/www/html/storage/framework/cache, subPath: cache}
            - {name: laravel, mountPath: /var/www/html/storage/framework/sessions, subPath: sessions}
            - {name: laravel, mountPath: /var/www/html/storage/framework/views, subPath: views}
            - {name: laravel, mountPath: /var/www/html/storage/logs, subPath: logs}
      volumes:
        - name: cfgstore
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
        - name: tmp
          emptyDir: {}
        - name: laravel
          emptyDir: {}
        - name: token
          secret: {secretName: shop-token}
        - name: outage-copy
          secret: {secretName: shop-copy, optional: true}
