"""Generated sequences of good and bad releases, observed by a client outside the cluster."""
