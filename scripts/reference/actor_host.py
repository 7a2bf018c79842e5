# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the fields and annotations of the Kubernetes resource `ActorHost`."""

_TEXT = """
The resource with which the [Kubernetes controller](../operations/kubernetes.md#actorhost) runs an application.

| Field of `spec` | Meaning | Default |
|---|---|---|
| `host.image` | The application's image. | Required |
| `host.command`, `args`, `imagePullPolicy`, `env`, `envFrom`, `ports`, `volumeMounts`, `resources`, `securityContext`, `startupProbe`, `readinessProbe`, `livenessProbe` | As in a container. Ports are added to the host's Service. | User 10001, Pod Security level `restricted`, a request of 100m CPU |
| `host.pullSecretsRef` | An image pull Secret. | |
| `host.embedded` | The image is built `FROM crdtmesh` and sets `CRDTMESH_ACTORS`. The pod then has one container, which runs the node and holds its keys. Spawn's Elixir images contain Spawn's own proxy and do not work. | `false` |
| `replicas` | Number of pods, up to 257 in a system. | 1 |
| `autoscaler.min`, `max`, `averageCpuUtilizationPercentage`, `averageMemoryUtilizationValue` (MiB) | Creates a HorizontalPodAutoscaler, which [sets `replicas`](../operations/kubernetes.md#scaling). | 1, 10, 700, none |
| `volumes`, `affinity`, `host.affinity`, `topology.nodeSelector`, `topology.tolerations`, `topology.affinity` | As in a pod. | Pods are spread over machines |
| `terminationGracePeriodSeconds` | Time for the application to stop and for the node to hand its state over. | 300 |
| `storage.size`, `storage.storageClassName` | Each pod's volume. A larger size also grows the existing volumes, if their class allows it. A smaller size or another class applies only to new volumes. | 1Gi, the default class |
| `pod.labels`, `pod.annotations`, `pod.serviceAccountName` | As in a pod. | An account without a token |
| `pod.securityContext.runAsUser`, `fsGroup` | As in a pod. Set them before the first start, because the node's files belong to that user. | 10001 |
| `node.env`, `node.resources` | [Settings](settings.md) and resources of the node. | Requests of 100m CPU and 128Mi |

| Annotation `spawn-eigr.io/…` | Meaning | Default |
|---|---|---|
| `actor-system` | The host's system. Several hosts of one system share one cluster. Cannot be changed later. | `spawn-system` |
| `app-port` | Where the node calls an application that registers by HTTP. | 8090 |
| `sidecar-image-tag` | The node's image. It is ignored if it names `eigr/spawn-proxy`. | The controller's |
| `sidecar-http-port`, `sidecar-logger-level` | The node's HTTP port and log level. | 9001, `info` |
| `sidecar-uds-enabled`, `sidecar-uds-socket-path` | Also serves HTTP on a Unix socket, which only the pod's user can open. | `false`, `/var/run/spawn.sock` |
| `grpc-include-protos-path` | A shared folder into which the application may copy [its `.proto` files](../guides/contracts.md). It starts empty, and hides what the image has at that path. | `/shared/protos` |

Spawn's other annotations and `host.taskActors` have no effect, and are reported as ignored. `host.sdk` is informational. `host.configuration` is rejected, because ignoring an access control list would be unsafe.
"""


def actor_host() -> str:
    """Returns the page's text."""
    return _TEXT
