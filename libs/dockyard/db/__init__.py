"""PostgreSQL: schema migrations, and prepared SQL for code that the ORM is too slow for.

Most code needs only SQLAlchemy: `tx.session` in a handler, and `service.session()` for queries.

Migrations
    Pass `metadata=Base.metadata` and `migrations=Path(__file__).parent / "migrations"` to `Service`. After a change to
    the models, `dockyard migrate new SERVICE "add rooms"` writes the next Alembic script. `dockyard up` and
    `python -m dockyard PACKAGE migrate` apply it, and a service does not start on a schema that it cannot use. In a
    test, `find_schema_differences` checks that models and migrations agree. The framework migrates its own tables.

    A migration should only add, so that the previous version keeps running during an upgrade. One that removes
    something sets `oldest_code` to the oldest revision whose code still works. Each migration has its own transaction,
    or is one `autocommit_block` that is safe to repeat. `dockyard migrate merge SERVICE` joins two branches.

    Migrations run as the owner of the tables, and the service's role then gets its privileges without a `GRANT`. After
    `op.execute("CALL dockyard.make_append_only('entries')")`, it can only read that table and insert into it.

Prepared SQL
    `tx.connection` is a `Connection`, which runs `text()` constants as prepared statements. To write a batch with one
    statement, send each column as an array:

    ```python
    BOOK = text("INSERT INTO bookings SELECT * FROM unnest(CAST(:ids AS text[]), CAST(:rooms AS integer[]))")
    await tx.connection.execute(BOOK, {"ids": ids, "rooms": rooms})
    ```
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
