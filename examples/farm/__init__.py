"""A farm whose gateways irrigate and record readings while they are offline. See README.md."""
