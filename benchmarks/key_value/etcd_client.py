"""etcd-client-py, which wraps the Rust client. Its lock uses etcd's lock service, which queues the waiters."""

from __future__ import annotations

import functools
from contextlib import AsyncExitStack

from etcd_client import Client, Compare, CompareOp, EtcdLockOption, Txn, TxnOp

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    endpoint = Client([f"http://{job.address}"])
    # The locks open their own connections. This one keeps the library from restarting its threads for each of them.
    async with endpoint.connect() as etcd, AsyncExitStack() as stack:
        if job.case == "locks":
            lock = functools.partial(endpoint.with_lock, EtcdLockOption(lock_name=b"queued-lock", ttl=15))
            return await workloads.locks([lock] * job.concurrency, job)

        # A connection makes one request at a time, so each request in flight needs its own.
        idle = [await stack.enter_async_context(endpoint.connect()) for _ in range(job.concurrency)]

        async def replace(key: str, expected: bytes, value: bytes) -> bool:
            condition = Compare.value(key.encode(), CompareOp.EQUAL, expected)
            connection = idle.pop()
            response = await connection.txn(Txn().when([condition]).and_then([TxnOp.put(key.encode(), value)]))
            idle.append(connection)
            return bool(response.succeeded())

        return await workloads.compare_and_set(lambda key, value: etcd.put(key.encode(), value), replace, job)


if __name__ == "__main__":
    run_client(client)
