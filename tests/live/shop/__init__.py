"""A shop with six services, which runs from one Compose file on a cluster and with Docker Compose."""
