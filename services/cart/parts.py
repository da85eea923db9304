"""The optional parts of the cart service: the stores in which it can keep its carts."""

from collections.abc import AsyncIterator
from importlib.util import find_spec

from cart.postgres import PostgresCartStore
from cart.service import service
from cart.store import CartStore
from dockyard import ServiceContext, StartupError
lazy from cart.cassandra import open_store


@service.resource
async def store(context: ServiceContext) -> AsyncIterator[CartStore]:
    if service.settings.cassandra_hosts:
        if find_spec("cassandra") is None:
            raise StartupError(
                "CASSANDRA_HOSTS is set, but the driver is missing: run `make install-cassandra-driver`"
            )

        async with open_store(service.settings, context.ids.new) as cassandra_store:
            yield cassandra_store
        return

    yield PostgresCartStore()
