"""Runs generated Compose projects on Docker Compose and on a cluster, and compares what containers and users observe."""
