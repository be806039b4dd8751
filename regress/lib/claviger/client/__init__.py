"""Clients for each protocol of the server."""
