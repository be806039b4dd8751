"""Servers and clusters, and what they report about themselves."""
