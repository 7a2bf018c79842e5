"""Gets a ballot and the state from a majority, and resolves writes that are in doubt. Read `state_access` first."""
