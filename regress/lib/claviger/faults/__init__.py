"""Ways to disturb a server: injection points, clocks, networks and disks."""
