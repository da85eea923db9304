"""The declaration of a service, from which its process is built."""

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Hashable,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any, Never, cast, overload

import grpc
import httpx
from fastapi import FastAPI
from sqlalchemy import MetaData
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard.admin.types import DistributedTransactionSource
from dockyard.choreography.declarations import Choreography, check_reactions
from dockyard.choreography.reactions import Reaction
from dockyard.choreography.tracker import ChoreographyTracker
from dockyard.clock import Clock, SystemClock
from dockyard.commands.command_handler import CommandHandler
from dockyard.context.block import open_block
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.joined_unit import join_session
from dockyard.context.service_context import ServiceContext
from dockyard.db.transaction_guard import forbid_inside_transaction
from dockyard.erasure.contract import ErasureRequest, ErasureResult, erase_action
from dockyard.erasure.eraser import Eraser, ErasureFunction, erasure_failpoints
from dockyard.erasure.older_data import restart_saga_search
from dockyard.errors import PendingError, StartupError
from dockyard.eventsourcing.aggregate import Aggregate, check_used_aggregates, checking_aggregates
from dockyard.eventsourcing.history_api import history_router
from dockyard.eventsourcing.projection import (
    Applier,
    Projection,
    for_each_batch,
    for_each_event,
    name_aggregates,
)
from dockyard.eventsourcing.projection import BatchHandler as ProjectionBatchHandler
from dockyard.eventsourcing.projection import EventHandler as ProjectionHandler
from dockyard.eventsourcing.repository import Repository
from dockyard.eventsourcing.topic_history import EventMapping, TopicHistory
from dockyard.handlers.executor import HandlerOptions
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.http.early_responses import tracking_block
from dockyard.http.json_bodies import DEFAULT_JSON_LIMITS, JsonLimits
from dockyard.messaging.external_subscriber import ExternalHandler, ExternalSubscription
from dockyard.messaging.subscriptions import (
    BatchEventHandler,
    EventHandler,
    EventSelector,
    Subscription,
    invoke_per_batch,
    invoke_per_event,
)
from dockyard.messaging.topics import Topic
from dockyard.participant.action import Action, ActionLabels
from dockyard.participant.action_handler import ActionHandler, RequestHandler
from dockyard.participant.external.action import (
    CALL_TIMEOUT_SECONDS,
    CallFunction,
    ExternalActionHandler,
)
from dockyard.participant.external.functions import KEY_LIFETIME, ExternalCall
from dockyard.process.background_tasks import BackgroundTask
from dockyard.process.failpoints import declare_failpoints
from dockyard.process.lag_registry import find_lag
from dockyard.resilience.admission import (
    DEFAULT_MAX_CONCURRENCY,
    DEFAULT_MAX_LATENCY_SECONDS,
    DEFAULT_MIN_CONCURRENCY,
    AdmissionController,
    ReplayCheck,
)
from dockyard.resilience.admission_http import (
    RateLimit,
    get_admission_controller,
    get_rate_limiter,
    install_early_refusal,
    use_quota,
)
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.resilience.http_client import check_http_options
from dockyard.resilience.retry import DEFAULT_BACKOFF, Backoff, check_backoff
from dockyard.saga.coordinator.api import Coordinator
from dockyard.saga.declaration.builder import Saga
from dockyard.service import embedding
from dockyard.service.apis import DeclaredServicer, ServiceApis
from dockyard.service.backlogs import check_argument_types
from dockyard.service.registry import Resource, ServiceRegistry
from dockyard.service.serve import exit_if_run_directly, migrate_service, open_task_group
from dockyard.service.stored_names import StoredName
from dockyard.settings import ServiceSettings
from dockyard.timers.schedules import Schedule, ScheduleHandler
from dockyard.transaction import Transaction


class Service[S: ServiceSettings = ServiceSettings]:
    """A microservice: a FastAPI app, a gRPC server, a PostgreSQL database and the handlers declared on them.

    Assign it to `service` in the module `main` of a package. `dockyard up` or `python -m dockyard PACKAGE` runs it with
    health checks, metrics, tracing, structured logs and graceful shutdown.

    Args:
        name: The name in `dockyard.toml`. Settings are read from variables that start with `DOCKYARD_<NAME>_`.
        settings: A subclass of `ServiceSettings` that adds the service's own settings.
        metadata: The SQLAlchemy metadata of the service's tables, from which migrations are generated.
        migrations: The directory of the service's Alembic migrations. The framework migrates its own tables.
        description: One sentence for the OpenAPI document.
        embedded: The service runs inside an application that has its own server and routes. See `lifespan`.
        app_options: Arguments of `FastAPI` for `app`, such as `lifespan`, `dependencies` or `max_body_size`.
        json_limits: The limits of the JSON bodies of all routes that have none of their own.

    Attributes:
        app: The public FastAPI application. A `DockyardError` becomes a problem details response (RFC 9457).
        admin_app: The FastAPI application for operators, which is served on its own port.
        settings_class: `settings`, with the prefix of this service's variables.
        registry: What has been declared, for the framework and its tools.
    """

    def __init__(
        self,
        name: str,
        *,
        settings: type[S] = ServiceSettings,  # type: ignore[assignment]  # mypy ignores the default of S here.
        metadata: MetaData | None = None,
        migrations: Path | None = None,
        description: str = "",
        embedded: bool = False,
        app_options: Mapping[str, Any] | None = None,
        json_limits: JsonLimits = DEFAULT_JSON_LIMITS,
    ) -> None:
        if embedded:
            settings = embedding.with_embedded_defaults(settings)
        else:
            exit_if_run_directly(name)

        self.name = name
        self.metadata = metadata
        self.migrations = migrations

        namespace = {
            "model_config": {"env_prefix": f"DOCKYARD_{name.upper()}_"},
            "__module__": settings.__module__,
        }
        self.settings_class = cast(type[S], type(settings.__name__, (settings,), namespace))

        apis = ServiceApis(
            name, description, app_options or {}, json_limits, lambda: self.registry.context
        )
        self.registry = ServiceRegistry(
            name, self.settings_class, migrations, metadata, apis, is_embedded=embedded
        )
        self.app: FastAPI = apis.app
        self.admin_app: FastAPI = apis.admin_app

    @property
    def context(self) -> ServiceContext:
        """The infrastructure of the running service. Raises `RuntimeError` if the service is not running."""
        return self.registry.context

    @property
    def settings(self) -> S:
        """The settings of the running service. Raises `RuntimeError` if the service is not running."""
        return cast(S, self.context.settings)

    @asynccontextmanager
    async def transaction(self, session: AsyncSession | None = None) -> AsyncIterator[Transaction]:
        """Open a transaction that commits when the block ends. For a write that clients may retry, use `command`.

        In the block, `tx.session.commit()` commits everything so far, and a new transaction begins.

        Unlike a handler's, it is ended if it stays idle for `DATABASE_IDLE_TRANSACTION_TIMEOUT_SECONDS`, 3 by default.

        A response cannot start inside the block. So a FastAPI dependency that yields the transaction needs
        `Depends(..., scope="function")`, which ends the block before the response is sent.

        Args:
            session: The application's own session on asyncpg, whose transaction the block joins instead. The block is
                then a savepoint, and what it does through `tx` commits if and when the session commits, after the
                block. Database errors are SQLAlchemy's. See docs/reference/embedded-services.md for the guarantees.

        Raises:
            UnavailableError: If nothing was committed. The block cannot be repeated after a conflict as a handler is
                (code `version-conflict`), so read the rows that it changes with `with_for_update`.
            InDoubtError: If the connection was lost during a commit, and instead of `UnavailableError` after one.
            TypeError: If `session` is not an `AsyncSession` on one asyncpg engine.
            RuntimeError: If the caller is already inside a transaction (see `Transaction`). Also if `session` is in
                autocommit mode or on another database, if its search path leads to other tables than that of the
                handlers, or if it commits inside the block.
        """
        forbid_inside_transaction(
            "open `service.transaction()`", "use that transaction's `tx` instead"
        )

        context = self.registry.context
        opening = (
            open_block(context, check_used_aggregates)
            if session is None
            else join_session(context, session)
        )
        async with opening as unit:
            guard = unit.connection.guard
            with guard.inside(), tracking_block(guard), checking_aggregates():
                yield Transaction(unit)

    @asynccontextmanager
    async def session(self) -> AsyncIterator[AsyncSession]:
        """Open a SQLAlchemy session that only reads. To write, use `command` or `transaction`.

        It has a connection until the block ends. Its objects are then detached, and keep their values. Inside a
        handler it does not see the handler's writes, so use `tx.session` there.

        Raises:
            UnavailableError: If the database is unavailable.
            RuntimeError: At once, if code adds, changes or deletes an object, or runs SQL that writes or locks rows.
        """
        async with self.context.database.read_only_session() as session:
            yield session

    @overload
    def resource[T](
        self, open_value: Callable[[ServiceContext], AsyncIterator[T]]
    ) -> Resource[T]: ...
    @overload
    def resource[T](self, open_value: Callable[[ServiceContext], Awaitable[T]]) -> Resource[T]: ...
    @overload
    def resource[T](self, open_value: Callable[[ServiceContext], T]) -> Resource[T]: ...
    def resource(self, open_value: Callable[[ServiceContext], Any]) -> Resource[Any]:
        """Declare an object that is created at startup, such as a cache or a client.

        Args:
            open_value: A class or function that takes the `ServiceContext` and returns the object. An async generator
                yields it instead, and cleans up after the `yield`.
        """
        return self.registry.add_resource(open_value)

    def background(self, task: BackgroundTask) -> BackgroundTask:
        """Run a coroutine function on every replica until shutdown. It is restarted with backoff if it stops."""
        self.resource(lambda context: context.add_task(task))
        return task

    def action[RequestT, ResultT](
        self,
        action: Action[RequestT, ResultT],
        *,
        labels: ActionLabels | None = None,
        timeout_seconds: float | None = None,
        group_commit: bool = False,
    ) -> Callable[[RequestHandler[RequestT, ResultT]], ActionHandler[RequestT, ResultT]]:
        """Implement an action: `async def handler(tx, request)` returns the result or raises `RejectedError`.

        The handler's writes, its events and the idempotency record commit together. Two-phase commit runs the same
        handler in a prepared transaction. The returned `ActionHandler` has decorators for the compensation and for TCC.
        See `dockyard.participant`.

        Args:
            action: The contract, whose `participant` is this service.
            labels: The descriptions in audit trails and timelines. By default they are built from the action's name.
            timeout_seconds: How long each of the action's functions may run before it is cancelled and rolled back.
                Defaults to the contract's, or to the setting `HANDLER_TIMEOUT_SECONDS`, 4.5. One statement is also
                limited by `DATABASE_STATEMENT_TIMEOUT_SECONDS`. Other services' sagas know only the contract's.
            group_commit: Let invocations that arrive together run one after another in one transaction, which saves
                CPU and lock waits on a hot row. The results are those of separate transactions. A group still shares
                its locks, and the writes from `tx.defer` come last, without any invocation's database settings.
                If anything goes wrong in a group, or one invocation waits for a second, each runs again, alone. See
                `ActionHandler.prefetch`, and "Group commit" in docs/reference/handlers.md.

        Raises:
            TypeError: If the handler is not async, or has other parameters.
            ValueError: If the action belongs to another service, or is already implemented.
        """
        if timeout_seconds is None:
            timeout_seconds = action.timeout_seconds
        options = HandlerOptions(timeout_seconds, group_commit)

        return lambda handler: self.registry.add_action(
            ActionHandler(lambda: self.registry.context, action, handler, labels, options)
        )

    def external_action[RequestT, ResultT](
        self,
        action: Action[RequestT, ResultT],
        *,
        labels: ActionLabels | None = None,
        timeout_seconds: float | None = None,
        group_commit: bool = False,
        concurrent_attempts: bool = False,
        key_lifetime: timedelta | None = KEY_LIFETIME,
        service_clients_only: bool = False,
    ) -> Callable[[CallFunction[RequestT, ResultT]], ExternalActionHandler[RequestT, ResultT]]:
        """Implement an action that calls an outside system: `async def function(call, request)` returns the result.

        The function runs outside any database transaction, and is repeated until it returns, raises `RejectedError` or
        is parked. The returned `ExternalActionHandler` documents the guarantees, with an example.

        Args:
            action: The contract, whose `participant` is this service.
            labels: The descriptions in audit trails and timelines. By default they are built from the action's name.
            timeout_seconds: The deadline of one invocation of a function, which `http_client` obeys. Defaults to the
                contract's, or to 8.
            group_commit: Let the hooks of several calls share transactions. See `action`.
            concurrent_attempts: Repeat a call at once after a crash, or if another replica is slow. Pass True only if
                the outside system recognises a repeated request even while it is still working on the first one.
            key_lifetime: How long the outside system remembers an idempotency key. A call in doubt is repeated for this
                long after its first attempt, and then parked. Polls and `cancel_pending` have no such limit. Defaults
                to a day. Pass None if all of the action's functions are always safe to repeat.
            service_clients_only: Pass True if all of the action's functions act only through clients from
                `http_client` and `grpc_client`. A call whose requests were all unsent or got 429 is then not in doubt:
                `key_lifetime` does not limit its retries, and a compensation drops such an action. By default every
                failed attempt is in doubt, so the call is made before it is compensated.

        Raises:
            ValueError: If the action belongs to another service, or is already implemented.
        """
        if timeout_seconds is None:
            timeout_seconds = action.timeout_seconds or CALL_TIMEOUT_SECONDS
        options = HandlerOptions(group_commit=group_commit)

        return lambda function: self.registry.add_action(
            ExternalActionHandler(
                lambda: self.registry.context,
                action,
                function,
                labels,
                timeout_seconds,
                options,
                key_lifetime=key_lifetime,
                service_clients_only=service_clients_only,
                concurrent_attempts=concurrent_attempts,
            )
        )

    def erasure(self, *arguments: Never) -> Callable[[ErasureFunction], ErasureFunction]:
        """Implement `erase_action` in this service, which erases one person's marked fields. See `dockyard.erasure`.

        The result is a decorator for `async def erase(tx, request)`, which overwrites the copies in the service's own
        tables and read models. It runs at least once, when the events already read as erased. If it raises, the erasure
        is retried. A service without such copies needs no function.
        """
        if arguments:
            raise TypeError("the decorator needs parentheses: write `@service.erasure()`")

        registry = self.registry

        async def erase_personal_data(call: ExternalCall, request: ErasureRequest) -> ErasureResult:
            stored_types = registry.list_stored_types()
            eraser = Eraser(registry.context, stored_types, registry.erasure_function)
            return await eraser.erase(request)

        def register(function: ErasureFunction) -> ErasureFunction:
            check_handler(function, "tx", "request")
            registry.erasure_function = function
            return function

        action = erase_action(self.name)
        implement = self.external_action(action, concurrent_attempts=True, key_lifetime=None)
        implement(erase_personal_data)

        self.registry.add_resource(restart_saga_search)
        declare_failpoints(*erasure_failpoints(self.name))
        return register

    def command[RequestT, ResultT](
        self,
        *,
        name: str = "",
        ordering_key: Callable[[Any], Hashable] | None = None,
        refuse_concurrent: bool = False,
        timeout_seconds: float | None = None,
        group_commit: bool = False,
    ) -> Callable[[RequestHandler[RequestT, ResultT]], CommandHandler[RequestT, ResultT]]:
        """Declare a write that an endpoint runs at most once per idempotency key: `async def handler(tx, request)`.

        The return annotation must be None, a Pydantic model, a dataclass or a protobuf message, because the result is
        stored for retries. `Transaction.schedule` runs a command at a later time.

        Args:
            name: Scopes its idempotency keys and timers. Defaults to the function's name, with hyphens.
            ordering_key: Returns a request's key, such as the id of the entity that it changes. In one process,
                requests with equal keys run in order, in separate database transactions.
            refuse_concurrent: If true, a retry that arrives while this process still handles the key's first request
                raises `RequestInProgressError`. By default it waits, and gets the same result.
            timeout_seconds: How long the handler may run. See `action`.
            group_commit: Let requests that arrive together share a transaction. See `action`. If the handler starts
                sagas, a busy service also delays it briefly, so that the sagas pass through their steps together.

        Raises:
            TypeError: If the handler is not async, has other parameters, or has no supported return annotation.
            ValueError: If another command or an action has the same name.
        """
        options = HandlerOptions(timeout_seconds, group_commit)

        def register(
            handler: RequestHandler[RequestT, ResultT],
        ) -> CommandHandler[RequestT, ResultT]:
            command = CommandHandler(
                lambda: self.registry.context,
                handler,
                options,
                name=name,
                ordering_key=ordering_key,
                refuse_concurrent=refuse_concurrent,
            )

            self.registry.reserve_name(command.name)
            stored_name = StoredName("command", command.name, is_explicit=bool(name))
            self.registry.stored_names.append(stored_name)
            self.registry.commands.append(command)
            self.registry.add_resource(command.start)
            return command

        return register

    def schedule(
        self,
        cron: str,
        *,
        timezone: str = "UTC",
        name: str = "",
        timeout_seconds: float | None = None,
    ) -> Callable[[ScheduleHandler], ScheduleHandler]:
        """Declare `async def handler(tx, due_at)`, which takes effect once for each due time, on one of the replicas.

        The runs follow one another. After an outage, each missed time runs in turn, so use `due_at` and not `tx.now`.
        A run that keeps failing becomes a dead letter, and holds back the later ones.

        Args:
            cron: A cron expression, such as ``"0 3 * * *"``.
            timezone: The IANA name of the zone of `cron` and `due_at`. A daily time that summer time skips runs right
                after the change, and one that it repeats runs once.
            name: Identifies the schedule across releases. Defaults to the function's name, with hyphens.
            timeout_seconds: How long the handler may run. See `action`.

        Raises:
            ValueError: If `cron` or `timezone` is invalid, or an action, a command or a schedule has the same name.
        """

        def register(handler: ScheduleHandler) -> ScheduleHandler:
            schedule = Schedule(handler, cron, timezone, name, timeout_seconds)
            self.registry.reserve_name(schedule.name)
            stored_name = StoredName("schedule", schedule.name, is_explicit=bool(name))
            self.registry.stored_names.append(stored_name)
            self.registry.add_resource(schedule.start)
            return handler

        return register

    def coordinator(
        self, *sagas: Saga[Any], transactions: DistributedTransactionSource | None = None
    ) -> Coordinator:
        """Run sagas on this service, and return the object that starts, aborts and awaits them.

        This adds the scheduler, its lease and the takeover of failed replicas' sagas, the responses to participants
        with expired holds, the admin API at `/v1/transactions`, backlog metrics, and the purge of ended sagas. Call it
        once, after all steps are declared.

        Args:
            *sagas: Every saga and variant, including older versions that may still have unfinished instances. The
                service refuses to start if such a version is missing, or has other steps than its instances.
            transactions: Adds other distributed transactions that have no saga to the admin API.

        Raises:
            ValueError: If a saga's declaration is invalid.
        """
        return self.registry.add_coordinator(sagas, transactions)

    def publishes(self, *topics: Topic) -> None:
        """Declare the topics that handlers pass to `Transaction.publish`, and run the outbox relay for them.

        Raises:
            ValueError: If a topic does not list this service among its publishers.
        """
        for topic in topics:
            self.registry.messaging.add_published(topic)

    def subscribe[HandlerT: EventHandler](
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Declare a handler, `async def handle(tx, event)`, for some of a topic's event types.

        Each event has its own transaction. It takes effect once, on one replica, and in order for its key, which is
        `tx.id`. If the handler raises or times out, the event is retried, and finally becomes a dead letter. See
        `dockyard.messaging`.

        Events with different keys run concurrently: three on each replica, with the default `DATABASE_POOL_SIZE`. So
        the handler must not rely on the order between keys, and needs a lock or a constraint to check and then write.

        Args:
            topic: The topic to consume.
            event_type: The type of the events to handle. Several handlers of one type run in the order of their
                declaration, and commit together.
            *more_types: Further types for the same handler.
            when: A filter. An event for which it returns False is skipped without a database transaction.
            timeout_seconds: How long the handler may run, while later events of its key wait. See `action`.

        Raises:
            ValueError: If the topic does not declare an event type, or this service as a subscriber.
        """
        topic.refuse_if_choreographed()

        def register(handler: HandlerT) -> HandlerT:
            invoke = invoke_per_event(handler, timeout_seconds)
            types = (event_type, *more_types)
            handlers = [(name_of(handler), False)]

            subscription = Subscription(topic, types, invoke, when, lambda: handlers)
            self.registry.messaging.add_subscription(subscription)
            return handler

        return register

    def subscribe_batch[BatchHandlerT: BatchEventHandler](
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float | None = None,
    ) -> Callable[[BatchHandlerT], BatchHandlerT]:
        """Like `subscribe`, but pass the events that arrive together at once, so that one statement handles them.

        The handler is `async def handle(batch)`. The batch is a non-empty sequence of `(tx, event)` pairs that share
        one database transaction, with at most one event per key. If the handler raises, each event is retried alone.

        The service runs one batch of a topic at a time, however many replicas it has, so use this for quick handlers.
        A batch waits 0.1 s for a locked row. Its events then go to the event queue, from which every replica runs them.

        If the service also has a `subscribe` handler for the topic, each batch has one event and runs as `subscribe`
        describes. The service then logs a warning when it starts.
        """
        topic.refuse_if_choreographed()

        def register(handler: BatchHandlerT) -> BatchHandlerT:
            invoke = invoke_per_batch(handler, timeout_seconds)
            types = (event_type, *more_types)
            handlers = [(name_of(handler), True)]

            subscription = Subscription(topic, types, invoke, when, lambda: handlers)
            self.registry.messaging.add_subscription(subscription)
            return handler

        return register

    def subscribe_external[ExternalHandlerT: ExternalHandler](
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        name: str,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float = CALL_TIMEOUT_SECONDS,
        max_concurrency: int = 100,
    ) -> Callable[[ExternalHandlerT], ExternalHandlerT]:
        """Declare a handler that passes events to an outside system: `async def deliver(delivery, event)`.

        It runs with no transaction open, at least once for each event, and in order for each key. `delivery` is a
        `dockyard.messaging.Delivery`, whose `id` lets the receiver drop duplicates. Events wait in this service's
        database, so an outage of the outside system holds back no other subscriber.

        An outage is a timeout, `UnavailableError`, `InDoubtError`, `OSError`, a transport error of httpx, or
        `raise_for_status()` for 408, 425, 429 or 5xx. It is retried with backoff, and makes a dead letter only if one
        key fails for a day while others succeed. After five other errors, the event becomes a dead letter.

        Args:
            topic: The topic to consume. It must list this service in `subscribers`, even if the service publishes it.
            event_type: The type of the events to deliver.
            *more_types: Further types for the same handler.
            name: The name of the queue, unique for the topic. Stored events carry it, so keep it across releases.
            when: A filter. An event for which it returns False is skipped.
            timeout_seconds: How long a delivery runs before it is cancelled. Defaults to 8. After a restart, the keys
                that were in flight wait for this time and 5 seconds more.
            max_concurrency: How many keys one replica delivers at a time.

        Raises:
            TypeError: If the handler is not async, or has other parameters.
            ValueError: If the name is invalid or taken, or as in `subscribe`.
        """
        topic.refuse_if_choreographed()

        def register(handler: ExternalHandlerT) -> ExternalHandlerT:
            selector = EventSelector(topic, (event_type, *more_types), when)
            subscription = ExternalSubscription(
                name, selector, handler, timeout_seconds, max_concurrency
            )
            self.registry.messaging.add_external(subscription)
            return handler

        return register

    def repository[A: Aggregate](self, cls: type[A]) -> Repository[A]:
        """Declare read access to the event-sourced aggregates of one class: state, history and waiting for changes."""
        if not self.registry.repositories:
            self.admin_app.include_router(history_router(self.registry.repositories))

        if cls not in self.registry.repositories:
            self.registry.repositories[cls] = Repository(cls, lambda: self.registry.context)
            self.registry.add_resource(self.registry.repositories[cls].open)
        return self.registry.repositories[cls]

    def history[MappingT: EventMapping](
        self,
        topic: Topic,
        *,
        of: type[Aggregate] | Sequence[type[Aggregate]],
        version: int = 1,
        lazy: bool = False,
    ) -> Callable[[MappingT], MappingT]:
        """Declare how stored events become a topic's messages: `def to_message(aggregate_id, event) -> message | None`.

        The topic's subscribers get each new event's message through the outbox, with the aggregate's id as its key. Its
        `readers` can project the messages of all events, from the first one on. `tx.publish` refuses the topic.

        The function runs again whenever a reader asks for an event, so its result must depend only on its arguments.
        It gets the event after upcasting, and with None in each `Personal` field. No message may have such a field.

        Args:
            topic: A topic whose only publisher is this service.
            of: The aggregate class, or classes, whose events the function gets.
            version: Raise it when past events get other messages, such as with a new type or field. The readers then
                rebuild their read models after the rollout.
            lazy: As for `Transaction.publish`.

        Raises:
            TypeError: If the function is async, or has other parameters.
            ValueError: If the topic has another publisher or another history, or `version` is not positive.
        """
        classes = list(name_aggregates(of).values())

        def register(mapping: MappingT) -> MappingT:
            history = TopicHistory(topic, classes, mapping, version, lazy=lazy)
            self.registry.add_history(history)
            for cls in classes:
                self.repository(cls).on_event(history.publish)
            return mapping

        return register

    def projection(
        self,
        *,
        of: type[Aggregate] | Sequence[type[Aggregate]] | Topic,
        tables: Sequence[Any],
        name: str = "",
        timeout_seconds: float | None = None,
        quarantine: bool = False,
    ) -> Callable[[ProjectionHandler], Projection]:
        """Declare a read model (CQRS): `async def handler(session: AsyncSession, event: RecordedEvent) -> None`.

        The handler gets the events in the order in which they were recorded. Its writes commit together with the
        projection's checkpoint, so each event takes effect once. If it raises or times out, the projection stops at
        that event, and retries it until it succeeds. See `dockyard.eventsourcing` for an example.

        Args:
            of: The aggregate class, or classes, whose events the handler gets. Or another service's topic that lists
                this service in `readers`: the handler then gets all messages of its `history`. Add that service to
                `follows` in `dockyard.toml`.
            tables: All SQLAlchemy models or tables that the handler writes. Only an erasure may write them too,
                because a rebuild replaces them. A replay of old events fails if it writes any other table.
            name: The name of the checkpoint. Defaults to the function's name. A new name needs new tables.
            timeout_seconds: How long the handler may run, while later events wait. See `action`.
            quarantine: If true, a failed event holds back only its own aggregate, whose events are then applied after
                newer events of others. Use it only if no aggregate's rows depend on another's. Defaults to false.
                A projection of a topic cannot have it.
        """
        return lambda handler: self._add_projection(
            name,
            of,
            tables,
            handler,
            for_each_event(handler, timeout_seconds),
            quarantine=quarantine,
        )

    def batch_projection(
        self,
        *,
        of: type[Aggregate] | Sequence[type[Aggregate]] | Topic,
        tables: Sequence[Any],
        name: str = "",
        timeout_seconds: float | None = None,
        quarantine: bool = False,
    ) -> Callable[[ProjectionBatchHandler], Projection]:
        """Declare a `projection` whose handler takes `(connection, events)`, for set-based SQL.

        A batch ends after 500 events, or with the event that brings it to 4 MiB.
        """
        return lambda handler: self._add_projection(
            name,
            of,
            tables,
            handler,
            for_each_batch(handler, timeout_seconds),
            quarantine=quarantine,
        )

    def join[RequestT, ResultT](
        self,
        choreography: Choreography,
        action: Action[RequestT, ResultT],
        *,
        reactions: Mapping[type[Any] | str, Collection[type[Any] | str]] | None = None,
        request: Callable[[Any], RequestT] | None = None,
        completed: Callable[[Transaction, Any, ResultT], object] | None = None,
        pending: Callable[[Transaction, Any, PendingError], object] | None = None,
    ) -> None:
        """Take part in a choreography: run or compensate an action on its neighbours' events, and publish the outcome.

        The action is skipped if its event is older than the starter's `timeout_seconds`. A compensation never expires.
        If the compensation is rejected, its event becomes a dead letter. See `dockyard.choreography`.

        Args:
            choreography: The contract that the services share.
            action: The action of this service's step.
            reactions: Each event to which the step reacts, with the events that it may then publish. Write a generated
                event as its name, such as `"BookSeatRejected"`. The table is optional, and does not change the flow.
                It is checked against the choreography, so that the service's code shows the events on which it depends.
            request: Converts the triggering event to the action's request, if their types differ. If it raises, the
                step is rejected, as in a saga.
            completed: Builds the step's `completed` event from the transaction, the triggering event and the action's
                result, if that event is not the result itself.
            pending: Builds the step's `pending` event in the same way, from a `PendingError`.

        Raises:
            ValueError: If the action is not a step of this service, has joined already, or needs one of the functions.
                Also if `reactions` does not match the choreography. The message then has the correct table.
            TypeError: If a value of `reactions` is a single event instead of a list.
        """
        step = next((step for step in choreography.steps if step.action is action), None)
        if step is None or action.participant != self.name:
            raise ValueError(
                f"{action} is not a step of {self.name} in the choreography {choreography.name}"
            )

        if reactions is not None:
            check_reactions(choreography, step, reactions)

        reaction = Reaction(choreography, step, request, completed, pending)
        self.registry.add_reaction(reaction)

    def track(
        self,
        choreography: Choreography,
        *,
        timeout_seconds: float | Callable[[], float] = 30.0,
        timeout_code: str = "choreography-timed-out",
        kind: str = "",
        describe: Callable[[Any], str] = lambda _: "",
        group_commit: bool = False,
    ) -> ChoreographyTracker:
        """Return the object that starts a choreography's flows, aborts those that stall, and reports their outcomes.

        Args:
            choreography: A contract whose `starter` is this service. Its participants must be among the service's
                peers, because timelines and operators' actions read their records.
            timeout_seconds: How long each event of a flow may take, or a function that returns it. Defaults to 30. The
                deadline waits while this service catches up with earlier events, or for a minute if it cannot.
            timeout_code: The failure code of a flow that has missed that timeout.
            kind: The stored name of the flows, which operators see. Defaults to the choreography's name.
            describe: Returns the detail that the timeline shows for an event. By default there is none.
            group_commit: Let the events that arrive together, and their hooks, share a transaction. See `action`. The
                service then runs one group at a time. By default, all replicas handle different flows concurrently.

        Raises:
            ValueError: If another service is the starter, or this one already tracks the choreography or its `kind`.
        """
        if choreography.starter != self.name:
            raise ValueError(
                f"only its starter, {choreography.starter}, can track the choreography {choreography.name}"
            )

        tracker = ChoreographyTracker(
            choreography, kind or choreography.name, timeout_seconds, timeout_code, describe
        )
        self.registry.add_tracker(tracker, group_commit=group_commit)
        return tracker

    def http_client(self, peer: str, **options: Any) -> Resource[httpx.AsyncClient]:
        """Declare an httpx client with timeouts, retries, a retry budget, a circuit breaker, a bulkhead and tracing.

        `dockyard.resilience.ResilientTransport` says which requests are retried, and what they return or raise.
        Inside a transaction, the client only reads: see `dockyard.resilience.read_only_calls`.

        Requests with the same extension `BREAKER_KEY`, or else the same `Idempotency-Key`, count once against the
        breaker. The response extension `EARLIER_ATTEMPT_IN_DOUBT` is True if the server may have processed an earlier
        attempt. Both names are in `dockyard.resilience`.

        All users share the client, so it keeps no cookies between calls, unless `cookies` is a `CookieJar`.

        Args:
            peer: The name under which the settings' `peers` hold the base URL.
            **options: Those of `httpx.AsyncClient`, such as `timeout`, which means what it does in httpx. A `transport`
                or one of `mounts` sends each attempt. Also `max_attempts` (default 4), a tenacity wait strategy as
                `backoff` (random, up to 0.05 to 1 second), `deadline_seconds` for all attempts and redirects together
                (no limit), `max_response_bytes` for a decoded body, streamed or not (16 MiB), `max_calls` for
                concurrent calls (128), and a `dockyard.resilience.BreakerConfig` as `breaker`.

        Raises:
            ValueError: For `base_url`, an unknown option, or both `proxy` and `transport`.
            TypeError: If `backoff` is not a wait strategy.
        """
        check_http_options(peer, options)
        self.registry.http_peers.add(peer)
        return self.resource(lambda context: context.http_client(peer, **options))

    def grpc_client(
        self,
        peer: str,
        *,
        credentials: grpc.ChannelCredentials | None = None,
        options: Sequence[tuple[str, Any]] = (),
        backoff: Backoff = DEFAULT_BACKOFF,
    ) -> Resource[GrpcServiceClient]:
        """Declare a gRPC client with timeouts, retries for reads, a circuit breaker, a bulkhead and tracing.

        The peer is a service of this system, or an outside server whose address is `grpcs://HOST:PORT` (TLS) or
        `grpc://HOST:PORT` (plaintext). An outside server gets a channel with gRPC's defaults, and none of this
        service's own credentials. `dockyard.resilience.GrpcServiceClient` says what a call raises.

        Args:
            peer: The name under which the settings' `peers` hold the address.
            credentials: Only for `grpcs://`. Defaults to `grpc.ssl_channel_credentials()`.
            options: Only for an outside server. gRPC's channel options, such as
                `[("grpc.max_reconnect_backoff_ms", 5000)]`.
            backoff: A tenacity wait strategy for the delays between the attempts of `read`. Defaults to
                `tenacity.wait_random_exponential(multiplier=0.05, max=1)`. If a delay would end after the call's
                `timeout_seconds`, the call fails at once.

        Raises:
            TypeError: If `backoff` is not a wait strategy.
        """
        check_backoff(backoff)
        self.registry.grpc_peers.add(peer)
        return self.resource(
            lambda context: context.grpc_client(
                peer, credentials=credentials, options=options, backoff=backoff
            )
        )

    def rate_limited(
        self, policy: RateLimit, key: str, is_replay: ReplayCheck | None = None
    ) -> AbstractAsyncContextManager[Mapping[str, str]]:
        """Count the request that an `async with` block handles against a client's quota. See also `rate_limit`.

        Use it in a gRPC servicer or a route. If `is_replay` is true and all commands in the block are replays, the
        request counts against a separate quota that is ten times as large.

        Args:
            policy: Requests per window, such as ``"100/10s"``. Blocks with the same policy share the quota. To share
                it with a `rate_limit`, pass one `RateLimitPolicy` to both.
            key: The identity to limit by. `rate_limit` uses `current_caller().id` by default.
                For an IP address or a gRPC peer, pass `dockyard.request.address_key(address)`.
            is_replay: Returns a true value if the request's result is stored. The block then runs even without quota.
                Pass `lambda: command.find_result(idempotency_key)`.

        Returns:
            A context manager for the `RateLimit` headers, which a route can add to its response after the block.

        Raises:
            OverloadedError: With the code `rate-limited`, if the client has used its quota.
        """
        return use_quota(get_rate_limiter(self.app), policy, key, is_replay)

    @property
    def admission(self) -> AdmissionController:
        """The adaptive concurrency limit of the running service, which the dependency `admit` also uses."""
        return get_admission_controller(self.app)

    def admission_control(
        self,
        name: str = "requests",
        *,
        max_lag_seconds: Mapping[Any, float] | None = None,
        max_latency_seconds: float | Callable[[], float] = DEFAULT_MAX_LATENCY_SECONDS,
        min_concurrency: int | Callable[[], int] = DEFAULT_MIN_CONCURRENCY,
        max_concurrency: int | Callable[[], int] = DEFAULT_MAX_CONCURRENCY,
        refuse_early: Collection[str] = (),
        pass_replays: bool = False,
    ) -> None:
        """Add backpressure to `admit` and `admission`, or change the bounds of their concurrency limit.

        Example:
            ```python
            service.admission_control(max_lag_seconds={(TRIPS, "hotels"): 60, BOOK_TRIP: 10})
            ```

        Args:
            name: The kind of work, for error messages and metrics: ``"trips"``.
            max_lag_seconds: New work is refused while one of these backlogs lags by more than its limit. A key is a
                pair of a topic that this service publishes to and one of its subscribers, or a `Saga` that this
                service coordinates. A saga's lag is the age of its 51st oldest unfinished run, so 50 slow runs do not
                count. The service does not start with any other key.
            max_latency_seconds: The longest wait in the queue. The limit shrinks if work takes 80% of this. Choose
                about half of the clients' timeout. Work that hangs loses its slot after 24 times this value. This and
                the next two arguments may be functions, which are called at startup and can read the settings.
            min_concurrency: The lowest value of the limit. Raise it if one client can keep that much work waiting.
            max_concurrency: The most work that may be in flight or queued on a replica. It overrides `min_concurrency`.
            refuse_early: Operations without path parameters, such as ``"POST /trips"``, that are refused before
                routing and parsing while the controller has no capacity. This makes refusals cheap. They are not
                traced, and the application's middleware does not see them.
            pass_replays: Let up to 20 requests per second with an idempotency key past the early refusal, in case
                they are replays. The routes must then use `Depends(admit)` or `admission.acquire` too.

        Raises:
            ValueError: If the service has declared admission control before.
            TypeError: If the limits are passed as `name`, or a single value in place of a collection.
        """
        check_argument_types(name, max_lag_seconds, refuse_early)
        if self.registry.max_lag_seconds is not None:
            raise ValueError(
                f"{self.name} already has admission control; pass all limits in one call"
            )
        self.registry.max_lag_seconds = max_lag_seconds or {}

        def install(context: FrameworkContext) -> None:
            controller_class = context.safeguards.get(AdmissionController)
            self.app.state.admission_controller = controller_class(
                name,
                clock=context.clock,
                min_concurrency=_resolve(min_concurrency),
                max_concurrency=_resolve(max_concurrency),
                max_latency_seconds=_resolve(max_latency_seconds),
                backpressure=Backpressure(name, self.registry.resolve_backlogs(), find_lag),
            )

        self.registry.add_resource(install)
        install_early_refusal(self.app, refuse_early, pass_replays=pass_replays)

    def add_servicer(
        self, name: str, create: Callable[[], Any], register: Callable[[Any, Any], None]
    ) -> None:
        """Serve a gRPC service, with health checks, reflection, tracing and error mapping.

        Each method declares an access rule, with the decorators of `dockyard.auth`. The servicer is served on the
        internal port if a method allows services, and on the public port if one allows users or anyone.

        Args:
            name: The full name of the gRPC service, such as `travel.v1.TripService`.
            create: The servicer's class, or a function that returns the servicer. It is called at startup.
            register: The generated function `add_…Servicer_to_server`.
        """
        self.registry.apis.servicers.append(DeclaredServicer(name, create, register))

    @asynccontextmanager
    async def running(
        self,
        settings: S,
        *,
        clock: Clock | None = None,
        background_tasks: bool = True,
    ) -> AsyncIterator[ServiceContext]:
        """Run the service in the current event loop without listening on any port, for tests and scripts.

        The database must be migrated. Call `app` through `httpx.ASGITransport`. For tokens, create a
        `dockyard.auth.DevelopmentIssuer`, and put its `public_key` into the setting `auth_development_key`.
        """
        async with self.registry.open(settings, clock or SystemClock()) as context:
            try:
                async with open_task_group() as group:
                    functions = context.lifecycle.tasks if background_tasks else []
                    tasks = [group.create_task(_await(function)) for function in functions]
                    yield context
                    for task in tasks:
                        task.cancel()
            finally:
                for drain in context.lifecycle.drain_hooks:
                    await drain()

    @asynccontextmanager
    async def lifespan(
        self, app: FastAPI, *, migrate: bool = False, **settings: object
    ) -> AsyncIterator[None]:
        """Run an embedded service while an application runs: enter it in the application's lifespan, or pass it as one.

        Each of the server's workers is a replica. It runs sagas, timers, the outbox relay and subscribers on a pool of
        its own, and serves the admin and gRPC ports that the settings name. It does not serve `Service.app`.

        Args:
            app: The outermost application. Its routes, and those of its mounts, can then use access rules and
                `rate_limit`. A `DockyardError` for which it has no handler becomes a problem details response.
            migrate: Create or upgrade the framework's tables first, as `python -m dockyard PACKAGE migrate` does.
            **settings: Settings that replace the environment's, such as `database_url=engine.url`.

        Raises:
            InvalidSettingsError: If a setting is missing, unknown or invalid.
            StartupError: If the service is not embedded, a route is unsafe, or its database or a port is not usable.
        """
        if not self.registry.is_embedded:
            raise StartupError(
                f"to run {self.name} in your own application, pass `embedded=True` to `Service`"
            )

        values = embedding.load_embedded_settings(self.settings_class, settings)
        with (
            embedding.fill_in_telemetry(self.name, app.version, values),
            embedding.attach(app, self.app, values),
        ):
            if migrate:
                await migrate_service(self.registry.process, values)
            async with (
                self.registry.build(values) as components,
                embedding.run_embedded(values, components),
            ):
                if self.registry.sagas:
                    await embedding.wait_for_lease(self.context.membership)
                yield

    def _add_projection(
        self,
        name: str,
        of: type[Aggregate] | Sequence[type[Aggregate]] | Topic,
        tables: Sequence[Any],
        handler: Callable[..., Awaitable[None]],
        applier: Applier,
        *,
        quarantine: bool,
    ) -> Projection:
        projection = Projection(
            name or name_of(handler),
            of,
            tables,
            handler,
            applier,
            lambda: self.registry.context,
            quarantine=quarantine,
        )

        self.registry.add_projection(projection, is_named=bool(name))
        return projection


def _resolve[T](option: T | Callable[[], T]) -> T:
    """Return the value of an option that may be given as a function."""
    return option() if callable(option) else option


async def _await(task: BackgroundTask) -> None:
    await task()
