"""The cloud's MariaDB Galera cluster: state, manual recovery and backups."""
