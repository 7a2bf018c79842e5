"""Discovery of nodes by static lists, DNS and multicast DNS. Results are untrusted candidates. Read `base` first."""
