"""Two teams and a framework work on five managed hosts while faults arrive."""
