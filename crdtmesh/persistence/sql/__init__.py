"""Store in PostgreSQL or MariaDB. Each node has its own rows there, and holds them by a lease with fencing."""
