# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page on the differences from Spawn's proxy, and on replacing or keeping Spawn's operator."""

_TEXT = """
This page completes the guide to [Spawn applications](../guides/spawn.md).

## Differences from Spawn's proxy

Where Spawn's proxy fails or contradicts Spawn's documentation, the node follows the documentation.

| Case | Behaviour of a node |
|---|---|
| Errors | The response always has a body that SDKs can read, with the status `ERROR` or `ACTOR_NOT_FOUND` and the reason. |
| The `Host` header | On loopback it must be an IP address or `localhost`, so configure the SDK with `127.0.0.1`. |
| A handler fails | It is not called again. |
| Your process is unreachable | The node retries for five seconds, then withdraws the process's actors until it is back. |
| A node is lost | Another node takes over its actors, because [a majority of the nodes](../concepts/majorities.md) stores each state. |
| NATS | It is not used. For calls to another cluster's system, set [`remote`](../operations/sites.md). |
| A node restarts | It reconnects to the processes that had registered with it. |
| The metadata `crdtmesh.existing: true` | The call does not spawn its [instance](../guides/actors.md#instances). |
| The metadata `crdtmesh.operation` | It is an [operation id](../guides/errors.md#idempotent-retries). |
| A call takes too long | It ends with the outcome `unknown` after the metadata `request-timeout` (in milliseconds, default one minute). |
| The caller disconnects | The call is cancelled and its result is dropped. |
| A response lacks `updated_context` or names another actor | The call fails and changes nothing. |
| Sizes | A request body is limited to 8,000,000 bytes and must not be compressed. A state is limited to 3 MiB. |
| `POOLED` actors | A pool always has sixteen actors, whatever size it requests. |
| `TASK` actors | Calls run concurrently, up to 16 per action and process. A call with the metadata `crdtmesh.job` becomes a [job](../guides/jobs.md) with that id. |
| `PROJECTION` actors | A projection receives the source's state after every action in its `subjects`, with that call's metadata. Declare `subjects` and `sourceable` with the option `spawn.actors.actor` in your `.proto` files. A state above 32 KiB, or metadata above 12 KiB, is not delivered and is reported as a [gap](../guides/event-history.md#gaps). [Views](views.md) run on SQLite. |
| `PROXY` actors, and projections without subjects | They are ordinary actors. |

In a checkout, `python -m tests.conformance --address 127.0.0.1:9001 --json` tests the protocol, as each SDK uses it, against any address. The suite also acts as the user function, on port 8090.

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


def spawn() -> str:
    """Returns the page's text."""
    return _TEXT
