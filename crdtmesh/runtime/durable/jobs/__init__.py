"""Jobs: durable calls whose outcome is stored. Start with `jobs`; `records` has the stored format."""
