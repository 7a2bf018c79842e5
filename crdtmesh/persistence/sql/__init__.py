"""Store in PostgreSQL or MariaDB. Each node has its own rows there, and holds them by a lease with a fencing token.

Only the current holder of a store can commit, whatever the clocks say, and a retried commit is applied at most once.
Read `leases` first, then `store`. `postgresql` and `mariadb` implement `connection` for the two dialects.
"""
