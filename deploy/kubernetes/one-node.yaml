# One node for a first try or a small installation. At its first start it makes the cluster's authority and a token for
# clients; `kubectl logs deployment/crdtmesh` shows the line to use.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: crdtmesh
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: crdtmesh
spec:
  replicas: 1 # for more nodes take cluster.yaml: each needs a volume and a name of its own
  strategy:
    type: Recreate # two processes can't share the volume
  selector:
    matchLabels:
      app: crdtmesh
  template:
    metadata:
      labels:
        app: crdtmesh
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # otherwise every mount opens all files to the group
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: node
          image: crdtmesh
          env:
            - name: CRDTMESH_NAME
              value: crdtmesh
            - name: CRDTMESH_DISCOVERY
              value: none
          ports:
            - name: grpc
              containerPort: 9980
            - name: http
              containerPort: 9001
          startupProbe: # a large state takes its time to be read
            httpGet: &live
              path: /health/live
              port: http
              scheme: HTTPS
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: *live
            periodSeconds: 20
            timeoutSeconds: 10
          readinessProbe:
            httpGet:
              path: /health/ready
              port: http
              scheme: HTTPS
            periodSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: crdtmesh
---
apiVersion: v1
kind: Service
metadata:
  name: crdtmesh
spec:
  selector:
    app: crdtmesh
  ports:
    - name: grpc
      port: 9980
    - name: http
      port: 9001
