"""The names of the framework's tables, sequences and functions, and the schema in which a statement finds them.

The framework's SQL says `dockyard.events`. Before a statement is sent, `dockyard` is replaced with the setting
`DATABASE_SCHEMA`, or left out if that is empty. The search path stays as it is, so that `events` can be a table of the
application, even on the same connection. See ADR 82.
"""

import re
from functools import cache
from zlib import crc32

from sqlalchemy import FromClause, TableClause, column, table

TABLES = (
    "barrier",
    "barrier_purge_watermark",
    "choreography_events",
    "coordinator_heartbeat",
    "coordinator_wakes",
    "deferred_events",
    "deferred_messages",
    "dockyard_version",
    "durable_timers",
    "event_streams",
    "events",
    "external_calls",
    "holds",
    "inbox",
    "message_actions",
    "operator_actions",
    "outbox",
    "outbox_streams",
    "personal_data",
    "personal_data_searches",
    "projections",
    "quarantined_streams",
    "replica_leases",
    "saga_log",
    "saga_releases",
    "saga_versions",
    "saga_waits",
    "sagas",
    "snapshots",
    "tracked_choreographies",
)
ROUTINES = (
    "assign_outbox_numbers",
    "barrier_has_exemption",
    "lock_event_watermark",
    "make_append_only",
    "next_outbox_batch",
    "refuse_change",
    "run_rebuild_step",
    "settled_events",
    "with_personal_data",
)
SEQUENCES = ("deferred_messages_message_id_seq", "events_sequence_seq")
# The rebuild of a projection works on its own copies of these tables.
REBUILD_TABLES = ("projections", "quarantined_streams")

# A string literal such as 'dockyard.events' is data, unless it names a sequence.
_NAME = re.compile(
    rf"""(?<![\w."'])dockyard\.({"|".join(TABLES + ROUTINES)})\b|(?<![\w."])dockyard\.({"|".join(SEQUENCES)})\b"""
)


def qualify(sql: str, schema: str, rebuild_schema: str = "") -> str:
    """Return SQL in which names such as `dockyard.events` have their actual schema.

    Args:
        sql: A statement, or a name alone.
        schema: The schema of the framework's tables, or "" if the search path finds them.
        rebuild_schema: The schema that has a rebuild's copies of `REBUILD_TABLES`, if the statement is to use those.
    """

    def replace(match: re.Match[str]) -> str:
        name = match[1] or match[2]
        actual = rebuild_schema if rebuild_schema and name in REBUILD_TABLES else schema
        return f'"{actual}".{name}' if actual else name

    return _NAME.sub(replace, sql) if "dockyard." in sql else sql


@cache
def in_schema(declared: TableClause, schema: str = "dockyard") -> FromClause:
    """Return a table of the framework for SQLAlchemy expressions, under a name that no application's table has.

    With the actual schema, an expression also works in a session of the application's own engine.
    """
    columns = [column(item.name, item.type) for item in declared.columns]
    return table(declared.name, *columns, schema=schema or None).alias(f"dockyard_{declared.name}")


def schema_number(schema: str) -> int:
    """Return 16 bits that keep services in one database apart in lock keys and names. Without a schema, they are 0."""
    return crc32(schema.encode()) & 0xFFFF
