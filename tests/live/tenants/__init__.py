"""Two teams in a managed cluster, and a request for every route."""
