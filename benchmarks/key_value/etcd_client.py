"""etcd-client-py, which wraps the Rust client. Its lock uses etcd's lock service, which queues the waiters."""

from __future__ import annotations

import functools

from etcd_client import Client, Compare, CompareOp, EtcdLockOption, Txn, TxnOp

from benchmarks.key_value import workloads
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample


async def client(job: Job) -> Sample:
    """Runs the workload of `job.case`."""
    endpoint = Client([f"http://{job.address}"])
    # The locks open their own connections. This one keeps the library from restarting its threads for each of them.
    async with endpoint.connect() as etcd:
        if job.case == "locks":
            lock = functools.partial(endpoint.with_lock, EtcdLockOption(lock_name=b"queued-lock", ttl=15))
            return await workloads.locks([lock] * job.concurrency, job)

        async def replace(key: str, expected: bytes, value: bytes) -> bool:
            condition = Compare.value(key.encode(), CompareOp.EQUAL, expected)
            response = await etcd.txn(Txn().when([condition]).and_then([TxnOp.put(key.encode(), value)]))
            return bool(response.succeeded())

        return await workloads.compare_and_set(lambda key, value: etcd.put(key.encode(), value), replace, job)


if __name__ == "__main__":
    run_client(client)
