"""Credentials, identity providers and modules."""
