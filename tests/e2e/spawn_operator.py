"""The proxy container's settings that Spawn's operator generates for an ActorHost `shop` that sets only its image.

Source: eigr/spawn 2.0.0-RC9, `spawn_operator`: `sidecar_configmap.ex`, `actor_system_secret.ex`, `deployment.ex`.
"""

from __future__ import annotations

from typing import Final

_SYSTEM: Final = "spawn-system"

_CONFIG_MAP: Final = {
    "ACTORS_GLOBAL_BACKPRESSURE_ENABLED": "false",
    "ACTORS_GLOBAL_BACKPRESSURE_MAX_DEMAND": "-1",
    "ACTORS_GLOBAL_BACKPRESSURE_MIN_DEMAND": "-1",
    "PROXY_APP_NAME": "shop",
    "PROXY_CLUSTER_POLLING": "3000",
    "PROXY_CLUSTER_STRATEGY": "kubernetes-dns",
    "PROXY_DEPLOYMENT_MODE": "sidecar",
    "PROXY_GRPC_INCLUDE_PROTOS_PATH": "/shared/protos",
    "PROXY_HEADLESS_SERVICE": f"system-{_SYSTEM}",
    "PROXY_HOST_INTERFACE": "0.0.0.0",
    "PROXY_HTTP_CLIENT_ADAPTER_POOL_MAX_IDLE_TIMEOUT": "1000",
    "PROXY_HTTP_CLIENT_ADAPTER_POOL_SCHEDULERS": "8",
    "PROXY_HTTP_CLIENT_ADAPTER_POOL_SIZE": "30",
    "PROXY_HTTP_PORT": "9001",
    "PROXY_UDS_ADDRESS": "/var/run/spawn.sock",
    "PROXY_UDS_ENABLED": "false",
    "SPAWN_CONSOLE_METRICS": "true",
    "SPAWN_CRDT_SHIP_DEBOUNCE": "100",
    "SPAWN_CRDT_SHIP_INTERVAL": "100",
    "SPAWN_CRDT_SYNC_INTERVAL": "100",
    "SPAWN_DELAYED_INVOKES": "true",
    "SPAWN_DISABLE_METRICS": "false",
    "SPAWN_PROXY_LOGGER_LEVEL": "info",
    "SPAWN_PUBSUB_ADAPTER": "native",
    "SPAWN_PUBSUB_NATS_AUTH": "false",
    "SPAWN_PUBSUB_NATS_AUTH_JWT": "",
    "SPAWN_PUBSUB_NATS_AUTH_PASS": "admin",
    "SPAWN_PUBSUB_NATS_AUTH_TYPE": "simple",
    "SPAWN_PUBSUB_NATS_AUTH_USER": "admin",
    "SPAWN_PUBSUB_NATS_HOSTS": "nats://127.0.0.1:4222",
    "SPAWN_PUBSUB_NATS_TLS": "false",
    "SPAWN_STATE_HANDOFF_SYNC_INTERVAL": "60000",
    "SPAWN_SUPERVISORS_STATE_HANDOFF_CONTROLLER": "nats",
    "USER_FUNCTION_HOST": "0.0.0.0",
    "USER_FUNCTION_PORT": "8090",
}

_SECRET: Final = {
    "ERL_CLUSTER_MTLS_ENABLED": "false",
    "ERL_FLAGS": "+C multi_time_warp -mode embedded +sbwt none +sbwtdcpu none +sbwtdio none",
    "PROXY_ACTOR_SYSTEM_NAME": _SYSTEM,
    "PROXY_CLUSTER_POLLING": "3000",
    "PROXY_CLUSTER_STRATEGY": "kubernetes-dns",
    "PROXY_DATABASE_HOST": "database",
    "PROXY_DATABASE_NAME": "eigr-functions-db",
    "PROXY_DATABASE_POOL_SIZE": "10",
    "PROXY_DATABASE_PORT": "3306",
    "PROXY_DATABASE_SECRET": "admin",
    "PROXY_DATABASE_SSL": "false",
    "PROXY_DATABASE_SSL_VERIFY": "false",
    "PROXY_DATABASE_TYPE": "mariadb",
    "PROXY_DATABASE_USERNAME": "admin",
    "PROXY_HEADLESS_SERVICE": f"system-{_SYSTEM}",
    "PROXY_HEARTBEAT_INTERVAL": "240000",
    "RELEASE_COOKIE": "cookie",
    "SPAWN_STATESTORE_KEY": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=",
}

_CONTAINER: Final = {
    "NAMESPACE": _SYSTEM,
    "POD_IP": "10.9.0.2",
    "POD_NAME": "shop-5d4f8",
    "POD_NAMESPACE": _SYSTEM,
    "RELEASE_DISTRIBUTION": "name",
    "RELEASE_NAME": _SYSTEM,
    "RELEASE_NODE": f"{_SYSTEM}@10.9.0.2",
    "SPAWN_PROXY_INTERFACE": "0.0.0.0",
    "SPAWN_PROXY_PORT": "9001",
}

VARIABLES: Final = {**_CONFIG_MAP, **_SECRET, **_CONTAINER}
"""What stands last holds, as in a pod."""
