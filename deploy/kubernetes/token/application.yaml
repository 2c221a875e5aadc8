# A php-fpm application whose pods join the cluster with a token (see docs/kubernetes.md). Replace the image with your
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
      enableServiceLinks: false
      # PHP starts the agent. This gives the pod an init, which reaps an agent that has exited.
      shareProcessNamespace: true
      # This is www-data, which is 82 in Alpine.
      securityContext:
        runAsNonRoot: true
        runAsUser: 33
        runAsGroup: 33
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: php-fpm
          # Your application, on the image of deploy/php.Dockerfile.
          image: registry.example.org/shop:TAG
          ports:
            - {name: fastcgi, containerPort: 9000}
          env:
            - {name: CFGSTORE_JOIN_TOKEN_FILE, value: /run/secrets/cfgstore/token}
          # The first read joins, so the pod gets no traffic before it has data.
          startupProbe:
            exec:
              command: [php, -r, "(new Cfgstore\\Client(timeout: 30.0))->revision();"]
            periodSeconds: 2
            timeoutSeconds: 90
            failureThreshold: 300
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: cfgstore, mountPath: /var/lib/cfgstore}
            - {name: shm, mountPath: /dev/shm}
            - {name: token, mountPath: /run/secrets/cfgstore, readOnly: true}
      volumes:
        # The pod's identity and its last copy of the keys, so that the container can restart during an outage.
        - name: cfgstore
          emptyDir: {}
        # A mirror needs space for two copies of the store, and the default /dev/shm has 64 MiB.
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
        - name: token
          secret: {secretName: shop-token}
