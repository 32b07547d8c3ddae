# A cluster of three seeds. Set `image`, and create the secret `odeon` first, as docs/cluster.md describes.
apiVersion: v1
kind: Service
metadata:
  name: odeon-hosts
spec:
  clusterIP: None
  # The seeds must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: odeon }
  ports:
    - { name: quic, port: 7400, protocol: UDP }
    - { name: https, port: 7480 }
---
apiVersion: v1
kind: Service
metadata:
  name: odeon
spec:
  selector: { app.kubernetes.io/name: odeon }
  ports:
    - { name: https, port: 7480 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: odeon
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: odeon }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: odeon
spec:
  serviceName: odeon-hosts
  replicas: 3
  # No pod becomes ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: odeon }
  template:
    metadata:
      labels: { app.kubernetes.io/name: odeon }
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app.kubernetes.io/name: odeon }
      containers:
        - name: agent
          image: registry.example.com/shop:1
          args:
            - agent
            - --name=$(POD)
            - --advertise=$(POD).odeon-hosts:7400
            - --join=odeon-0.odeon-hosts,odeon-1.odeon-hosts,odeon-2.odeon-hosts
            - --expect=3
            - --secret-file=/secrets/cluster
            - --data=/var/lib/odeon
            - --worker=/worker
            - --worker-host=0.0.0.0
            - --http=0.0.0.0:7480
            - --http-cert=/secrets/cert.pem
            - --http-key=/secrets/key.pem
            - --http-token-file=/secrets/http-token
            - --http-read-token-file=/secrets/read-token
            - --backup-every=1h
            - --backup-to=/backups
            - --stop-delay=5s
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
          ports:
            - { name: quic, containerPort: 7400, protocol: UDP }
            - { name: https, containerPort: 7480 }
          startupProbe:
            httpGet: { path: /healthz, port: 7480, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: 7480, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # A host that is cut off must not count as available, or the disruption budget would allow evicting another voter.
            httpGet: { path: "/readyz?quorum=true", port: 7480, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            # A Python worker starts one process for each core. Without a limit, those are all cores of the node.
            limits: { cpu: "2" }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/odeon }
            - { name: backups, mountPath: /backups }
            - { name: secrets, mountPath: /secrets, readOnly: true }
      volumes:
        - name: secrets
          secret: { secretName: odeon }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
    - metadata: { name: backups }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
