# The queue workers of application.yaml, which explains the common settings.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-worker
spec:
  replicas: 2
  # A worker has no probe. This outlasts the entrypoint's start timeout, so pods that cannot join stop a rollout.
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
