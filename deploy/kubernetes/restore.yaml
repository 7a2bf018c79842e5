# A pod with the volume and the store settings of a stopped node, in which `crdtmesh restore` can run.
# Replace NODE with the name of that node's pod, SYSTEM with its system, and `image: crdtmesh` with your image.
# The procedure is in docs/operations/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: restore-NODE
  namespace: SYSTEM
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: # the user and group of the node's pod
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: restore
      image: crdtmesh
      command: [tini, --, sleep, infinity]
      env:
        - {name: CRDTMESH_NAME, value: NODE}
        - {name: CRDTMESH_CLUSTER, value: SYSTEM}
        - {name: CRDTMESH_DATA_DIR, value: /data/node}
      envFrom:
        - secretRef: {name: SYSTEM-store}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: crdtmesh-data-NODE}
