CREATE TABLE IF NOT EXISTS items (name text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS stops ();
CREATE TABLE IF NOT EXISTS bulk AS SELECT 'bulk-row-' || n || repeat('.', 100) FROM generate_series(1, 100000) n;
