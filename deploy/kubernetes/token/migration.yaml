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
          args: [php, artisan, migrate, --force]
          env:
            - {name: CFGSTORE_ENVIRONMENT, value: shop/prod}
            - name: CFGSTORE_JOIN_TOKEN
              valueFrom: {secretKeyRef: {name: shop-token, key: token}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: cfgstore, mountPath: /var/lib/cfgstore}
            - {name: shm, mountPath: /dev/shm}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: cfgstore
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
        - name: tmp
          emptyDir: {}
