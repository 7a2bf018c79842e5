"""What commands share: options, the connection to a node, tables, values."""
