"""Black-box workload: clients that observe only the mesh's replies, and checkers of those replies.

As in Jepsen, clients record a history of concurrent calls, which is checked afterwards. The same clients and checkers
run against a simulated mesh (`simulated`) and real nodes (`tests/hosts`). Read `promises` first.
"""
