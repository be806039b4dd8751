"""The files of a server: its log, tables, snapshots, archive and volumes."""
