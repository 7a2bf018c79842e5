"""The indexes that serve queries of tables. Read `index` first."""
