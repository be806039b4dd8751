"""Applications and background load, and checks of what they were told."""
