"""An ordinary gRPC client reads a feed over a line of 256 kbit/s: `python -m tests.hosts.slow_feeds`.

The server has a node's options and queues. Its pings must not time out behind the feed's snapshot, on a port of its
own, with TLS, or on the port that it shares with HTTP.
"""

import asyncio
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import grpc

from crdtmesh.edge.grpc_api.server.send_queues import limit_listeners
from crdtmesh.edge.grpc_api.server.server import _OPTIONS
from crdtmesh.edge.grpc_api.server.shared_port import SharedPort
from tests.hosts.enclosure import ENCLOSED, enclose

PLAIN, TLS, SHARED, BEHIND_RELAY = range(9980, 9984)
PAGES, UPDATES = 70, 35


def run(command):
    subprocess.run(command.split(), check=True, capture_output=True)


def slow_down():
    """Gives each port a line of its own, on the loopback device of the enclosure."""
    run("ip link set lo up mtu 1500 gso_max_size 1500")
    run("tc qdisc add dev lo root handle 1: htb")
    for port in (PLAIN, TLS, SHARED):
        run(f"tc class add dev lo parent 1: classid 1:{port} htb rate 256kbit")
        run(f"tc qdisc add dev lo parent 1:{port} bfifo limit 16kb")
        run(f"tc filter add dev lo parent 1: protocol ip u32 match ip sport {port} 0xffff flowid 1:{port}")


def key_and_certificate():
    with tempfile.TemporaryDirectory() as folder:
        key, certificate = Path(folder, "key"), Path(folder, "certificate")
        subject = "-subj /CN=feed -addext subjectAltName=IP:127.0.0.1"
        run(f"openssl req -x509 -newkey rsa:2048 -nodes {subject} -keyout {key} -out {certificate}")
        return key.read_bytes(), certificate.read_bytes()


async def feed(_request, _context):
    for _ in range(PAGES):
        yield bytes(10_000)
    for _ in range(UPDATES):
        await asyncio.sleep(1)
        yield b"update"


async def read(port, certificate):
    target, options = f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]
    if port == TLS:
        channel = grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(certificate), options)
    else:
        channel = grpc.aio.insecure_channel(target, options)
    async with channel:
        return len([message async for message in channel.unary_stream("/Reports/Fetch")(b"", timeout=120)])


async def check(key, certificate):
    handler = grpc.method_handlers_generic_handler("Reports", {"Fetch": grpc.unary_stream_rpc_method_handler(feed)})
    server = grpc.aio.server(handlers=[handler], options=_OPTIONS)
    limit_listeners(server.add_secure_port(f"127.0.0.1:{TLS}", grpc.ssl_server_credentials([(key, certificate)])))
    for port in (PLAIN, BEHIND_RELAY):
        limit_listeners(server.add_insecure_port(f"127.0.0.1:{port}"))
    await server.start()
    await SharedPort("127.0.0.1", BEHIND_RELAY).start("127.0.0.1", SHARED)
    counts = await asyncio.gather(*(read(port, certificate) for port in (PLAIN, TLS, SHARED)), return_exceptions=True)
    await server.stop(0)
    assert [PAGES + UPDATES] * 3 == counts, counts


def main():
    if all(map(shutil.which, ("ip", "tc", "openssl"))):
        enclose([], module="tests.hosts.slow_feeds")
    if ENCLOSED not in os.environ:
        print("stepped down: the slow feeds are left out, because they need namespaces, ip, tc and openssl")
        return
    slow_down()
    asyncio.run(check(*key_and_certificate()))
    print("all feeds have arrived")


if __name__ == "__main__":
    main()
