# Migrates the database of application.yaml, which explains the common settings.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-migration
spec:
  # A failed migration may be half applied, so it is not repeated.
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      # Allow for your longest migration.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: migration
          image: registry.example.org/shop:TAG
          command: [cfgctl, entrypoint]
          # It has no outage copy, which could name an old database.
          args: [php, artisan, migrate, --force]
          env:
            - {name: CFGSTORE_ENVIRONMENT, value: shop/prod}
            - {name: CFGSTORE_JOIN_TOKEN_FILE, value: /run/join/token}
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
