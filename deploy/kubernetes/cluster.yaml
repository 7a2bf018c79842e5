# Three to ten nodes, each with a volume and a name of its own. Their identity is the secret `crdtmesh`, which
# docs/operations/deploying.md makes. Calls go to the Service `crdtmesh`; the nodes find each other by `crdtmesh-nodes`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: crdtmesh
spec:
  # How many there are is said by the autoscaler below.
  serviceName: crdtmesh-nodes
  podManagementPolicy: Parallel # a node needs no other one to start
  selector:
    matchLabels:
      app: crdtmesh
  template:
    metadata:
      labels:
        app: crdtmesh
    spec:
      terminationGracePeriodSeconds: 300 # until another node has what this one has
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # otherwise every mount opens all files to the group
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: crdtmesh
      containers:
        - name: node
          image: crdtmesh
          env:
            - name: CRDTMESH_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CRDTMESH_BIND
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: CRDTMESH_DISCOVERY
              value: dns
            - name: CRDTMESH_JOIN
              value: crdtmesh-nodes:7946
            - name: CRDTMESH_EXPECTED_NODES
              value: &voters "3"
            - name: POD_VOTERS # the first three vote; no majority waits for the others
              value: *voters
            - name: CRDTMESH_IDENTITY_DIR
              value: /identity
            - name: CRDTMESH_CERTIFICATE
              value: /identity/$(CRDTMESH_NAME).pem
          ports:
            - name: grpc
              containerPort: 9980
            - name: http
              containerPort: 9001
            - name: gossip
              containerPort: 7946
            - name: gossip-udp
              containerPort: 7946
              protocol: UDP
            - name: links
              containerPort: 7947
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
          lifecycle:
            preStop:
              exec:
                command: [crdtmesh-start, leave]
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
            - name: identity
              mountPath: /identity
              readOnly: true
      volumes:
        - name: identity
          secret:
            secretName: crdtmesh
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
apiVersion: v1
kind: Service
metadata:
  name: crdtmesh-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes look for each other before they are ready
  selector:
    app: crdtmesh
  ports:
    - name: gossip
      port: 7946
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
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: crdtmesh
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: crdtmesh
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: crdtmesh
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: crdtmesh
  minReplicas: 3 # below, majorities stop
  maxReplicas: 10 # as many as have an identity
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: AverageValue
          averageValue: 700m # a node uses one core
  behavior:
    scaleDown:
      policies:
        - type: Pods
          value: 1
          periodSeconds: 60
