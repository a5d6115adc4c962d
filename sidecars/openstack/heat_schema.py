"""Migrates Heat's schema, like `heat-manage db_sync`.

That command refuses a new database that already has a table, such as the one from once.py.
"""

import sqlalchemy
from heat.db.sqlalchemy import api, migration
from oslo_config import cfg


def main() -> None:
    """Run the migrations."""
    cfg.CONF([], project="heat")
    engine = api.get_engine()
    if "migrate_version" not in sqlalchemy.inspect(engine).get_table_names():
        migration.db_version_control(engine, migration.INIT_VERSION)
    api.db_sync(engine)


if __name__ == "__main__":
    main()
