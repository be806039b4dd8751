"""What runs a test: its checks, its files, and what the machine allows."""
