# Installs the crdtmesh controller: its resource definitions, its rights, and its Deployment.
# Replace `image: crdtmesh` at the end with the address of your image; the nodes use the same one.
# The definitions have the names of Spawn's, so this controller cannot run beside Spawn's operator.
#
# Each spec keeps unknown fields, so that the controller can name them in a condition instead of the server dropping them.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: actorsystems.spawn-eigr.io
spec:
  group: spawn-eigr.io
  scope: Cluster
  names: {kind: ActorSystem, plural: actorsystems, singular: actorsystem, categories: [crdtmesh]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Nodes, type: integer, jsonPath: .status.readyNodes, description: Pods that are ready.}
        - {name: Voters, type: integer, jsonPath: .status.voters}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          type: object
          description: One mesh, with its keys and its store. Its objects are in the namespace of the same name.
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                statestore:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    type: {type: string, description: "Native (the default), Postgres or MariaDB."}
                    credentialsSecretRef:
                      type: string
                      description: >-
                        A Secret in the system's namespace or in eigr-functions, with host, username and password, and
                        optionally port, database and encryptionKey.
                    ssl_ca:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      description: "The database's CA: configMapKeyRef or secretKeyRef, with name and key. Needs ssl."
                    encrypted: {type: boolean, description: Encrypt a native store with a generated key.}
                externalInvocation:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  description: >-
                    With enabled true, the system exchanges calls with the others that opt in, or only with those in
                    the list systems. The list remotes names systems in other clusters. With role caller, the other
                    systems may only call this system's declared actions.
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: actorhosts.spawn-eigr.io
spec:
  group: spawn-eigr.io
  scope: Cluster
  names: {kind: ActorHost, plural: actorhosts, singular: actorhost, categories: [crdtmesh]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}
      additionalPrinterColumns:
        - {name: System, type: string, jsonPath: .status.system}
        - {name: Replicas, type: integer, jsonPath: .spec.replicas}
        - {name: Nodes, type: integer, jsonPath: .status.readyNodes, description: Pods that are ready.}
        - {name: Voters, type: integer, jsonPath: .status.voters, description: Pods of this host that vote.}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Image, type: string, priority: 1, jsonPath: .spec.host.image}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          type: object
          description: >-
            An application with a node in each pod. The annotation spawn-eigr.io/actor-system names its ActorSystem,
            which is spawn-system by default.
          required: [spec]
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                replicas: {type: integer, default: 1, minimum: 0}
                host:
                  type: object
                  description: >-
                    The application's container. It also takes imagePullPolicy, command, args, ports, env, envFrom,
                    volumeMounts, resources, securityContext and the three probes, as a pod's container does.
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    image: {type: string}
                    embedded: {type: boolean, description: "The image is built from the node's, and runs the node itself."}
                    pullSecretsRef: {type: string, description: An image pull Secret in the system's namespace.}
                autoscaler:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    min: {type: integer, description: "Default: 1."}
                    max: {type: integer, description: "Default: 10."}
                    averageCpuUtilizationPercentage: {type: integer, description: "Of the pod's requests. Default: 700."}
                    averageMemoryUtilizationValue: {type: integer, description: MiB per pod.}
                node:
                  type: object
                  description: env and resources of the node's container.
                  x-kubernetes-preserve-unknown-fields: true
                pod:
                  type: object
                  description: labels, annotations, serviceAccountName, and runAsUser and fsGroup in securityContext.
                  x-kubernetes-preserve-unknown-fields: true
                storage:
                  type: object
                  description: Each pod's volume. A larger size also grows the existing volumes.
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    size: {type: string, description: "Default: 1Gi."}
                    storageClassName: {type: string}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                replicas: {type: integer}
                selector: {type: string}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: activators.spawn-eigr.io
spec:
  group: spawn-eigr.io
  scope: Cluster
  names: {kind: Activator, plural: activators, singular: activator, categories: [crdtmesh]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Schedules, type: integer, jsonPath: .status.scheduled}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          type: object
          description: Cron schedules that call actors. spec.activator.type must be Cron.
          required: [spec]
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: actorhostscales.spawn-eigr.io
spec:
  group: spawn-eigr.io
  scope: Namespaced
  names: {kind: ActorHostScale, plural: actorhostscales, singular: actorhostscale}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}
      schema:
        openAPIV3Schema:
          type: object
          description: >-
            The replicas of the ActorHost of the same name. The controller creates it for the host's autoscaler, which
            cannot scale a cluster-wide resource, and copies changes in both directions.
          properties:
            spec:
              type: object
              properties:
                replicas: {type: integer, minimum: 0}
            status:
              type: object
              properties:
                replicas: {type: integer}
                selector: {type: string}
                synchronized: {type: integer, description: The value that this object and the host last had in common.}
---
apiVersion: v1
kind: Namespace
metadata:
  name: crdtmesh-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: crdtmesh-controller
  namespace: crdtmesh-system
---
# Cluster-wide, because each system has its own namespace. The controller cannot list Secrets, enter a pod, grant
# rights, or delete a namespace or a volume.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: crdtmesh-controller
rules:
  - {apiGroups: [spawn-eigr.io], resources: [actorsystems], verbs: [list, watch, create, patch]}
  - {apiGroups: [spawn-eigr.io], resources: [actorhosts], verbs: [list, watch, patch]}
  - {apiGroups: [spawn-eigr.io], resources: [actorhostscales], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [spawn-eigr.io], resources: [activators], verbs: [list, watch]}
  - {apiGroups: [spawn-eigr.io], resources: [actorsystems/status, actorhosts/status, activators/status], verbs: [patch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get, create]}
  - {apiGroups: [""], resources: [secrets, services, serviceaccounts], verbs: [get, create, patch, delete]}
  - {apiGroups: [""], resources: [configmaps], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, create, delete]} # create: for dry runs
  - {apiGroups: [""], resources: [events], verbs: [list, create]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, create, patch, delete]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: crdtmesh-controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: crdtmesh-controller}
subjects:
  - {kind: ServiceAccount, name: crdtmesh-controller, namespace: crdtmesh-system}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: crdtmesh-controller
  namespace: crdtmesh-system
spec:
  replicas: 1 # meshes keep running without it
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: crdtmesh-controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: crdtmesh-controller
    spec:
      serviceAccountName: crdtmesh-controller
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: controller
          command: [tini, --, crdtmesh, controller, run]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          startupProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 20
            timeoutSeconds: 10
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          image: crdtmesh
