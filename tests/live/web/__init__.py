"""An application, clients and an ACME server for the ingress's scenarios."""
