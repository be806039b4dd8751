"""Claviger as the manual installs, monitors and migrates it."""
