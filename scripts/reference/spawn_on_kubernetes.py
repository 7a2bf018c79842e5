# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page on replacing Spawn's operator, or running nodes under it."""

_TEXT = """
## Replacing Spawn's operator

Spawn 1 defines its resources as namespaced, and Kubernetes cannot change that in place. Export them and replace the definitions, which **stops Spawn's pods and loses a native store**:

```sh
kubectl get actorsystems -A -o yaml > systems.yaml
kubectl get actorhosts,activators -A -o yaml > hosts.yaml
kubectl delete deployment spawn-operator -n eigr-functions
kubectl delete crd actorsystems.spawn-eigr.io actorhosts.spawn-eigr.io activators.spawn-eigr.io
kubectl apply -f deploy/kubernetes/controller.yaml
kubectl wait --for=condition=Established crd --all
kubectl api-resources --api-group=spawn-eigr.io
kubectl create -f systems.yaml
```

`api-resources` refreshes kubectl's cache. `metadata.namespace` is ignored, so names must be unique, and Services become `HOST.SYSTEM`. Copy the hosts' Secrets and ConfigMaps to [the system's namespace](../operations/kubernetes.md#actorhost).

When Spawn's pods are gone, apply a host without an application, and [import the states](../guides/spawn.md#importing-states) in its pod:

```yaml
apiVersion: spawn-eigr.io/v1
kind: ActorHost
metadata: {name: importer, annotations: {spawn-eigr.io/actor-system: spawn-system}}
spec:
  host: {image: REGISTRY/crdtmesh, embedded: true}
```

Then run `kubectl create -f hosts.yaml`, repeat the import, and delete `importer`.

## Keeping Spawn's operator

Spawn's operator can start a node in place of its proxy:

```
podman build -f deploy/Containerfile --target spawn -t REGISTRY/crdtmesh-spawn .
```

```yaml
metadata:
  annotations:
    spawn-eigr.io/sidecar-image-tag: REGISTRY/crdtmesh-spawn
```

The node reads the variables that the operator sets, and `PROXY_GRPC_INCLUDE_PROTOS_PATH` may hold the `.proto` files of [a contract](../guides/contracts.md). The operator's probes and SDKs speak plain HTTP to the pod, so this image runs with `insecure`. As with Spawn's own proxy, everyone who reaches a pod's ports may call and join, so restrict them with a NetworkPolicy. The pods have no volumes. With a native store, [a majority of them](../concepts/majorities.md#voters) holds the state, which is lost if all of them stop.
"""


def spawn_on_kubernetes() -> str:
    """Returns the page's text."""
    return _TEXT
