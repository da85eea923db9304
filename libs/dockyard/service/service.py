"""The declaration of a service, from which its process is built."""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Hashable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from typing import Any, Generic, Never, TypeVar, cast, overload

import httpx
import typing_extensions
from fastapi import FastAPI
from sqlalchemy import MetaData
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard.choreography.admin import ChoreographySource
from dockyard.choreography.declarations import Rule, get_publications
from dockyard.choreography.runner import RuleRunner
from dockyard.choreography.tracker import ChoreographyTracker
from dockyard.core.context import ServiceContext, commit_failpoints, open_context
from dockyard.core.joined_unit import join_session
from dockyard.db.roles import warn_about_excess_privileges
from dockyard.db.transaction_guard import refuse_inside_transaction
from dockyard.erasure.contract import ErasureRequest, ErasureResult, erase_action
from dockyard.erasure.eraser import Eraser, ErasureFunction, StoredTypes, erasure_failpoints
from dockyard.erasure.older_data import restart_saga_search
from dockyard.errors import StartupError
from dockyard.eventsourcing.admin import ProjectionAdmin
from dockyard.eventsourcing.aggregate import Aggregate, definition_of
from dockyard.eventsourcing.history_api import history_router
from dockyard.eventsourcing.projection import Applier, Projection, for_each_batch, for_each_event
from dockyard.eventsourcing.projection import BatchHandler as ProjectionBatchHandler
from dockyard.eventsourcing.projection import EventHandler as ProjectionHandler
from dockyard.eventsourcing.repository import Repository
from dockyard.execution.executor import HandlerOptions
from dockyard.execution.signatures import check_handler, name_of
from dockyard.http.json_bodies import DEFAULT_JSON_LIMITS, JsonLimits
from dockyard.messaging.dead_letters import dead_letter_router
from dockyard.messaging.external_subscriber import ExternalHandler, ExternalSubscription
from dockyard.messaging.service_messaging import ServiceMessaging
from dockyard.messaging.subscriptions import (
    BatchEventHandler,
    EventHandler,
    EventSelector,
    Subscription,
    invoke_per_batch,
    invoke_per_event,
)
from dockyard.messaging.topics import Topic
from dockyard.participant.action import Action
from dockyard.participant.action_handler import ActionHandler, RequestHandler
from dockyard.participant.audit_trail import ActionLabels
from dockyard.participant.commands import CommandHandler
from dockyard.participant.external.action import CALL_TIMEOUT_SECONDS, CallFunction, ExternalActionHandler
from dockyard.participant.external.functions import KEY_LIFETIME, ExternalCall
from dockyard.participant.external.resolution import resolution_router
from dockyard.participant.runtime import RegisteredAction
from dockyard.participant.safeguard_factories import ALL_SAFEGUARDS, SafeguardFactories
from dockyard.participant.servicer import PARTICIPANT_SERVICE, create_servicer, trail_router
from dockyard.personal_data import marked_fields, refuse_personal_data
from dockyard.resilience.admission import AdmissionController, ReplayCheck
from dockyard.resilience.admission_http import (
    RateLimit,
    get_admission_controller,
    install_early_rejection,
    use_quota,
)
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.resilience.http_options import check_http_options
from dockyard.runtime.background_tasks import BackgroundTask
from dockyard.runtime.clock import Clock, SystemClock
from dockyard.runtime.failpoints import declare_failpoints
from dockyard.runtime.settings import ServiceSettings
from dockyard.saga.admin.http_api import transaction_router
from dockyard.saga.admin.types import DistributedTransactionSource
from dockyard.saga.builder import Saga
from dockyard.saga.compiler import CompiledSaga
from dockyard.saga.coordinator import Coordinator, compile_sagas, open_coordinator
from dockyard.saga.external_steps import ExternalStepAction, list_external_steps
from dockyard.saga.outcome_service import COORDINATOR_SERVICE, OutcomeServicer
from dockyard.service import embedding
from dockyard.service.apis import DeclaredServicer, ServiceApis
from dockyard.service.fault_routes import load_time_offset
from dockyard.service.serve import (
    ServiceComponents,
    ServiceDefinition,
    exit_if_run_directly,
    migrate_service,
    open_task_group,
)
from dockyard.timers.http_api import timer_router
from dockyard.timers.schedules import Schedule, ScheduleHandler
from dockyard.transaction import Transaction
from dockyard.v1.coordination_pb2_grpc import add_CoordinatorServiceServicer_to_server
from dockyard.v1.participant_pb2_grpc import add_ParticipantServiceServicer_to_server

S = typing_extensions.TypeVar("S", bound=ServiceSettings, default=ServiceSettings)
T = TypeVar("T")
A = TypeVar("A", bound=Aggregate)
RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")
ActionT = TypeVar("ActionT", bound=RegisteredAction[Any, Any])
HandlerT = TypeVar("HandlerT", bound=EventHandler)
BatchHandlerT = TypeVar("BatchHandlerT", bound=BatchEventHandler)
ExternalHandlerT = TypeVar("ExternalHandlerT", bound=ExternalHandler)


class Resource(Generic[T]):
    """A handle to an object that exists while its service runs. Call the handle to get the object."""

    def __init__(self, name: str, open_value: Callable[[ServiceContext], Any]) -> None:
        self._name = name
        self._open_value = open_value
        self._values: list[T] = []

    def __call__(self) -> T:
        """Return the object. Raises `RuntimeError` if the service is not running, or has not opened it yet."""
        if not self._values:
            raise RuntimeError(f"{self._name} is not open: resources open at startup, in the order of declaration")
        return self._values[0]

    async def open(self, context: ServiceContext) -> None:
        """Create the object. The service calls this at startup."""
        context.exit_stack.callback(self._values.clear)
        if inspect.isasyncgenfunction(self._open_value):
            value = await context.exit_stack.enter_async_context(asynccontextmanager(self._open_value)(context))
        else:
            value = self._open_value(context)
        self._values.append(await value if inspect.iscoroutine(value) else value)


class Service(Generic[S]):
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
        choreography_rules: The rules that were passed to `choreography`, for `validate_rules`.
        imported_types: The types that a `KafkaBridge` imports, by their name in dead letters, for an erasure.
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
        self._is_embedded = embedded
        self.name = name
        self.metadata = metadata
        self.migrations = migrations
        namespace = {"model_config": {"env_prefix": f"DOCKYARD_{name.upper()}_"}, "__module__": settings.__module__}
        self.settings_class = cast(type[S], type(settings.__name__, (settings,), namespace))
        self._apis = ServiceApis(name, description, app_options or {}, json_limits, lambda: self.context)
        self.app: FastAPI = self._apis.app
        self.admin_app: FastAPI = self._apis.admin_app
        self._resources: list[Resource[Any]] = []
        self._repositories: dict[type[Aggregate], Repository[Any]] = {}
        self._actions: dict[str, RegisteredAction[Any, Any]] = {}
        self._handler_names: set[str] = set()
        self._erasure_function: ErasureFunction | None = None
        self._commands: list[CommandHandler[Any, Any]] = []
        self._sagas: list[CompiledSaga] = []
        self._context: ServiceContext | None = None
        self.choreography_rules: Sequence[Rule] = ()
        self.imported_types: dict[str, type] = {}
        self._messaging = ServiceMessaging(name)
        self.resource(self._messaging.start)
        self.admin_app.include_router(dead_letter_router(lambda: self.context))
        self.admin_app.include_router(resolution_router(lambda: self.context))
        self.admin_app.include_router(timer_router(lambda: self.context.database))
        self.resource(self._apis.reset_load_protection)
        declare_failpoints(*commit_failpoints(name))

    @property
    def context(self) -> ServiceContext:
        """The infrastructure of the running service. Raises `RuntimeError` if the service is not running."""
        if self._context is None:
            remedy = (
                "enter `service.lifespan(app)` in the application's lifespan"
                if self._is_embedded
                else "use it in a route or a handler, and in a test enter `service.running(settings)` first"
            )
            raise RuntimeError(f"the service {self.name} is not running: {remedy}")
        return self._context

    @property
    def settings(self) -> S:
        """The settings of the running service. Raises `RuntimeError` if the service is not running."""
        return cast(S, self.context.settings)

    @asynccontextmanager
    async def transaction(self, session: AsyncSession | None = None) -> AsyncIterator[Transaction]:
        """Open a transaction that commits when the block ends. For a write that clients may retry, use `command`.

        Unlike a handler's, it is ended if it stays idle for `DATABASE_IDLE_TRANSACTION_TIMEOUT_SECONDS`, 3 by default.

        Args:
            session: The application's own session on asyncpg, whose transaction the block joins instead. The block is
                then a savepoint, and what it does through `tx` commits if and when the session commits, after the
                block. Database errors are SQLAlchemy's. See docs/how-to/add-to-an-existing-app.md for the guarantees.

        Raises:
            UnavailableError: If nothing was committed.
            InDoubtError: If the connection was lost during the commit.
            TypeError: If `session` is not an `AsyncSession` on one asyncpg engine.
            RuntimeError: If the caller is already inside a transaction (see `Transaction`). Also if `session` is in
                autocommit mode or on another database, if its search path leads to other tables than that of the
                handlers, or if it commits inside the block.
        """
        refuse_inside_transaction("open `service.transaction()`", "use that transaction's `tx` instead")
        async with self.context.unit() if session is None else join_session(self.context, session) as unit:
            with unit.connection.guard.inside():
                yield Transaction(unit)

    @asynccontextmanager
    async def session(self) -> AsyncIterator[AsyncSession]:
        """Open a SQLAlchemy session for queries. Raises `UnavailableError` if the database is unavailable.

        Inside a handler it is read-only, and does not see the handler's writes. Use `tx.session` there.
        """
        async with self.context.database.transaction() as connection:
            yield connection.session

    @overload
    def resource(self, open_value: Callable[[ServiceContext], AsyncIterator[T]]) -> Resource[T]: ...
    @overload
    def resource(self, open_value: Callable[[ServiceContext], Awaitable[T]]) -> Resource[T]: ...
    @overload
    def resource(self, open_value: Callable[[ServiceContext], T]) -> Resource[T]: ...
    def resource(self, open_value: Callable[[ServiceContext], Any]) -> Resource[Any]:
        """Declare an object that is created at startup, such as a cache or a client.

        Args:
            open_value: A class or function that takes the `ServiceContext` and returns the object. An async generator
                yields it instead, and cleans up after the `yield`.
        """
        resource: Resource[Any] = Resource(getattr(open_value, "__name__", "a resource"), open_value)
        self._resources.append(resource)
        return resource

    def background(self, task: BackgroundTask) -> BackgroundTask:
        """Run a coroutine function on every replica until shutdown. It is restarted with backoff if it stops."""
        self.resource(lambda context: context.add_task(task))
        return task

    def action(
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
                transaction-scoped state: `SET LOCAL`, temporary tables, `session.info`, and writes from `tx.defer`,
                which come last. Constraints and triggers see several changes to a row as one. If anything goes wrong
                in a group, or it takes a second, each invocation runs a second time, alone. See also
                `ActionHandler.prefetch`.

        Raises:
            TypeError: If the handler is not async, or has other parameters.
            ValueError: If the action belongs to another service, or is already implemented.
        """
        options = HandlerOptions(action.timeout_seconds if timeout_seconds is None else timeout_seconds, group_commit)
        return lambda handler: self.add_action(ActionHandler(lambda: self.context, action, handler, labels, options))

    def external_action(
        self,
        action: Action[RequestT, ResultT],
        *,
        labels: ActionLabels | None = None,
        timeout_seconds: float | None = None,
        hook_timeout_seconds: float | None = None,
        group_commit: bool = False,
        concurrent_attempts: bool = False,
        key_lifetime: timedelta | None = KEY_LIFETIME,
    ) -> Callable[[CallFunction[RequestT, ResultT]], ExternalActionHandler[RequestT, ResultT]]:
        """Implement an action that calls an outside system: `async def function(call, request)` returns the result.

        The function runs outside any database transaction, and is repeated until it returns, raises `RejectedError` or
        is parked. The returned `ExternalActionHandler` documents the guarantees, with an example.

        Args:
            action: The contract, whose `participant` is this service.
            labels: The descriptions in audit trails and timelines. By default they are built from the action's name.
            timeout_seconds: The deadline of one invocation of a function, which `http_client` obeys. Defaults to the
                contract's, or to 8.
            hook_timeout_seconds: The timeout of the `before` and `after` hooks. See `timeout_seconds` in `action`.
            group_commit: Let the hooks of several calls share transactions. See `action`.
            concurrent_attempts: Repeat a call at once after a crash, or if another replica is slow. Pass True only if
                the outside system recognises a repeated request even while it is still working on the first one.
            key_lifetime: How long the outside system remembers an idempotency key. A call in doubt is repeated for this
                long after its first attempt, and then parked. Polls and `cancel_pending` have no such limit. Defaults
                to a day. Pass None if all of the action's functions are always safe to repeat.

        Raises:
            ValueError: If the action belongs to another service, or is already implemented.
        """
        options = HandlerOptions(hook_timeout_seconds, group_commit)
        return lambda function: self.add_action(
            ExternalActionHandler(
                lambda: self.context,
                action,
                function,
                labels,
                (action.timeout_seconds or CALL_TIMEOUT_SECONDS) if timeout_seconds is None else timeout_seconds,
                options,
                key_lifetime=key_lifetime,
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

        async def erase_personal_data(call: ExternalCall, request: ErasureRequest) -> ErasureResult:
            return await Eraser(self.context, self._list_stored_types(), self._erasure_function).erase(request)

        def register(function: ErasureFunction) -> ErasureFunction:
            check_handler(function, "tx", "request")
            self._erasure_function = function
            return function

        action = erase_action(self.name)
        self.external_action(action, concurrent_attempts=True, key_lifetime=None)(erase_personal_data)
        self.resource(restart_saga_search)
        declare_failpoints(*erasure_failpoints(self.name))
        return register

    def _list_stored_types(self) -> StoredTypes:
        topics = (*self.published_topics, *self.subscribed_events)
        events = {f"{topic.name}:{topic.codec(event).name}": event for topic in topics for event in topic.events}
        return StoredTypes(
            aggregates={definition_of(cls).name: cls for cls in self._repositories},
            messages=events | self.imported_types,
            timers={item.name: item.request_type for item in self._commands if isinstance(item.request_type, type)},
            sagas=[(saga.plan.name, saga.declaration.input_codec.type) for saga in self._sagas],
            actions={name: registered.action.request_codec.type for name, registered in self._actions.items()},
        )

    def check_personal_data(self) -> None:
        """Check that an erasure can reach all marked fields of this service. Startup and `dockyard check` call this.

        Raises:
            StartupError: If the service lacks `erasure`, or a saga that erases has a marked field in its input.
            TypeError: If a result has a marked field.
        """
        self._require_erasure()
        self._refuse_personal_results()

    def _require_erasure(self) -> None:
        marked = self._list_stored_types().find_marked()
        if marked and erase_action(self.name).name not in self._actions:
            raise StartupError(
                f"{self.name} can store the personal data in {marked[0].__name__}, but could not erase it:"
                " call `service.erasure()`, and add `erase_action` for this service to the saga that erases"
            )
        for saga in self._sagas:
            is_erasing = any(activity.action is erase_action(self.name) for activity in saga.remote_activities)
            if is_erasing and marked_fields(saga.declaration.input_codec.type):
                raise StartupError(
                    f"the saga {saga.plan.name} would wait for its own end, because it erases personal data and has"
                    " some in its input: start the erasure as a second saga, whose input has only ids"
                )

    def _refuse_personal_results(self) -> None:
        """Repeat the check of each declaration, which cannot see the marks in a class that is defined later."""
        results = [
            *((name, registered.action.result_codec.type) for name, registered in self._actions.items()),
            *((command.name, command.result_type) for command in self._commands),
            *((step.name, step.result_codec.type) for saga in self._sagas for step in saga.plan.steps),
        ]
        for name, result_type in results:
            refuse_personal_data(result_type, f"the result of {name}")

    def add_action(self, registered: ActionT) -> ActionT:
        """Register an implementation of an action. `action` and its variants call this."""
        action = registered.action
        if action.participant != self.name:
            raise ValueError(f"{action.name} is an action of {action.participant}, not of {self.name}")
        self._reserve_name(action.name)
        if not self._actions:
            self.add_servicer(
                PARTICIPANT_SERVICE, lambda: create_servicer(self.context), add_ParticipantServiceServicer_to_server
            )
            self.app.include_router(trail_router(self.name, lambda: self.context))
        self._actions[action.name] = registered
        self.resource(registered.start)
        return registered

    def command(
        self,
        *,
        name: str = "",
        ordering_key: Callable[[Any], Hashable] | None = None,
        reject_concurrent: bool = False,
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
            reject_concurrent: If true, a retry that arrives while this process still handles the key's first request
                raises `RequestInProgressError`. By default it waits, and gets the same result.
            timeout_seconds: How long the handler may run. See `action`.
            group_commit: Let requests that arrive together share a transaction. See `action`. If the handler starts
                sagas, a busy service also delays it briefly, so that the sagas pass through their steps together.

        Raises:
            TypeError: If the handler is not async, has other parameters, or has no supported return annotation.
            ValueError: If another command or an action has the same name.
        """
        options = HandlerOptions(timeout_seconds, group_commit)

        def register(handler: RequestHandler[RequestT, ResultT]) -> CommandHandler[RequestT, ResultT]:
            command = CommandHandler(
                lambda: self.context,
                handler,
                options,
                name=name,
                ordering_key=ordering_key,
                reject_concurrent=reject_concurrent,
            )
            self._reserve_name(command.name)
            self._commands.append(command)
            self.resource(command.start)
            return command

        return register

    def schedule(
        self, cron: str, *, timezone: str = "UTC", name: str = "", timeout_seconds: float | None = None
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
            self._reserve_name(schedule.name)
            self.resource(schedule.start)
            return handler

        return register

    def _reserve_name(self, name: str) -> None:
        """Check that the name of an action or command is unique, because it scopes their idempotency records."""
        if name in self._handler_names:
            raise ValueError(f"{self.name} already has an action or command named {name}")
        self._handler_names.add(name)

    def coordinator(
        self,
        *sagas: Saga[Any],
        choreographies: Sequence[ChoreographyTracker] = (),
        transactions: DistributedTransactionSource | None = None,
    ) -> Coordinator:
        """Run sagas on this service, and return the object that starts, aborts and awaits them.

        This adds the scheduler, its lease and the takeover of failed replicas' sagas, the responses to participants
        with expired holds, the admin API at `/v1/transactions`, backlog metrics, and the purge of ended sagas. Call it
        once, after all steps are declared.

        Args:
            *sagas: Every saga and variant, including older versions that may still have unfinished instances. The
                service refuses to start if such a version is missing, or has other steps than its instances.
            choreographies: The choreographies that this service starts and tracks. It then needs no saga.
            transactions: Adds other distributed transactions that have no saga to the admin API.

        Raises:
            ValueError: If a saga's declaration is invalid.
        """
        if any(servicer.name == COORDINATOR_SERVICE for servicer in self._apis.servicers):
            raise ValueError(f"the service {self.name} already has a coordinator; pass all sagas at once")
        choreographed = [step.action for tracker in choreographies for step in tracker.steps]
        compiled = compile_sagas(self.name, sagas, choreographed)
        for tracker in choreographies:
            self.resource(tracker._open)
        if choreographies:
            transactions = ChoreographySource(lambda: self.context, choreographies, transactions)
        participants = [action.participant for action in choreographed]
        running = self.resource(lambda context: open_coordinator(context, compiled, transactions, participants))
        for step in list_external_steps(compiled.values()):
            step_action = ExternalStepAction(lambda: self.context, lambda: running().runtime, step)
            self._reserve_name(step_action.action.name)
            self.resource(step_action.start)
        self._apis.readiness_checks.append(lambda: running().runtime.isolation.check())  # noqa: PLW0108  (late binding)
        self.admin_app.include_router(transaction_router(lambda: running().admin))
        self.add_servicer(
            COORDINATOR_SERVICE, lambda: OutcomeServicer(running().outcomes), add_CoordinatorServiceServicer_to_server
        )
        self._sagas += compiled.values()
        return Coordinator(compiled, running)

    @property
    def declared_actions(self) -> Sequence[RegisteredAction[Any, Any]]:
        """The actions that the service implements, for `dockyard check`."""
        return tuple(self._actions.values())

    @property
    def declared_commands(self) -> Sequence[CommandHandler[Any, Any]]:
        """The service's commands, for `dockyard check`."""
        return tuple(self._commands)

    @property
    def declared_sagas(self) -> Sequence[CompiledSaga]:
        """The versions and variants of the sagas that the service coordinates, for `dockyard check`."""
        return tuple(self._sagas)

    @property
    def declared_external_subscribers(self) -> Sequence[str]:
        """The queues of the service's external subscribers, as ``external:TOPIC:NAME``, for `dockyard check`."""
        return tuple(self._messaging.external)

    @property
    def published_topics(self) -> Sequence[Topic]:
        """The topics that the service has declared with `publishes` or in its choreography rules."""
        return tuple(self._messaging.published)

    @property
    def subscribed_events(self) -> Mapping[Topic, Sequence[type]]:
        """The event types for which the service has a handler or a choreography rule, by topic."""
        return {topic: self._messaging.list_event_types(topic) for topic in self._messaging.subscriptions}

    def publishes(self, *topics: Topic) -> None:
        """Declare the topics that handlers pass to `Transaction.publish`, and run the outbox relay for them.

        Raises:
            ValueError: If a topic does not list this service among its publishers.
        """
        for topic in topics:
            self._messaging.add_published(topic)

    def subscribe(
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float | None = None,
        tracker: ChoreographyTracker | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Declare a handler, `async def handle(tx, event)`, for some of a topic's event types.

        Each event has its own transaction. It takes effect once, on one replica, and in order for its key, which is
        `tx.id`. If the handler raises or times out, the event is retried, and finally becomes a dead letter. See
        `dockyard.messaging`.

        Args:
            topic: The topic to consume.
            event_type: The type of the events to handle. Several handlers of one type run in the order of their
                declaration, and commit together.
            *more_types: Further types for the same handler.
            when: A filter. An event for which it returns False is skipped without a database transaction.
            timeout_seconds: How long the handler may run, while later events wait. See `action`.
            tracker: The tracker that records the events. The handler then gets only those of its choreographies.

        Raises:
            ValueError: If the topic does not declare an event type, or this service as a subscriber. With a tracker,
                also if the topic lets another service publish a step's event.
        """

        def register(handler: HandlerT) -> HandlerT:
            invoke = invoke_per_event(handler, timeout_seconds)
            types, handlers = (event_type, *more_types), [(name_of(handler), False)]
            invoke = tracker.follow(topic, types, invoke) if tracker else invoke
            self._messaging.add_subscription(Subscription(topic, types, invoke, when, lambda: handlers))
            return handler

        return register

    def subscribe_batch(
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float | None = None,
        tracker: ChoreographyTracker | None = None,
    ) -> Callable[[BatchHandlerT], BatchHandlerT]:
        """Like `subscribe`, but pass the events that arrive together at once, so that one statement handles them.

        The handler is `async def handle(batch)`. The batch is a non-empty sequence of `(tx, event)` pairs that share
        one database transaction, with at most one event per key. If the handler raises, each event is retried alone.
        If the service also has a `subscribe` handler for the topic, each batch has one event, and the service logs a
        warning when it starts.
        """

        def register(handler: BatchHandlerT) -> BatchHandlerT:
            invoke = invoke_per_batch(handler, timeout_seconds)
            types, handlers = (event_type, *more_types), [(name_of(handler), True)]
            invoke = tracker.follow(topic, types, invoke) if tracker else invoke
            self._messaging.add_subscription(Subscription(topic, types, invoke, when, lambda: handlers))
            return handler

        return register

    def subscribe_external(
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        name: str,
        when: Callable[[Any], bool] | None = None,
        timeout_seconds: float = CALL_TIMEOUT_SECONDS,
        concurrency_max: int = 100,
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
            concurrency_max: How many keys one replica delivers at a time.

        Raises:
            TypeError: If the handler is not async, or has other parameters.
            ValueError: If the name is invalid or taken, or as in `subscribe`.
        """

        def register(handler: ExternalHandlerT) -> ExternalHandlerT:
            selector = EventSelector(topic, (event_type, *more_types), when)
            subscription = ExternalSubscription(name, selector, handler, timeout_seconds, concurrency_max)
            self._messaging.add_external(subscription)
            return handler

        return register

    def repository(self, cls: type[A]) -> Repository[A]:
        """Declare read access to the event-sourced aggregates of one class: state, history and waiting for changes."""
        if not self._repositories:
            self.admin_app.include_router(history_router(self._repositories))
        if cls not in self._repositories:
            self._repositories[cls] = Repository(cls, lambda: self.context)
            self.resource(self._repositories[cls].open)
        return self._repositories[cls]

    def projection(
        self,
        *,
        of: type[Aggregate] | Sequence[type[Aggregate]],
        tables: Sequence[Any],
        name: str = "",
        timeout_seconds: float | None = None,
    ) -> Callable[[ProjectionHandler], Projection]:
        """Declare a read model (CQRS): `async def handler(session: AsyncSession, event: RecordedEvent) -> None`.

        The handler gets the events in the order in which they were stored. Its writes commit together with the
        projection's checkpoint, so each event takes effect once. If it raises or times out, that aggregate's events are
        retried with backoff, and the other aggregates continue. See `dockyard.eventsourcing` for an example.

        Args:
            of: The aggregate class, or classes, whose events the handler gets.
            tables: All SQLAlchemy models or tables that the handler writes. Only an erasure may write them too,
                because a rebuild replaces them.
            name: The name of the checkpoint. Defaults to the function's name. A new name starts from the first event.
            timeout_seconds: How long the handler may run, while later events wait. See `action`.
        """
        return lambda handler: self._add_projection(name, of, tables, handler, for_each_event(handler, timeout_seconds))

    def batch_projection(
        self,
        *,
        of: type[Aggregate] | Sequence[type[Aggregate]],
        tables: Sequence[Any],
        name: str = "",
        timeout_seconds: float | None = None,
    ) -> Callable[[ProjectionBatchHandler], Projection]:
        """Declare a `projection` whose handler takes `(connection, events)`, up to 500 events, for set-based SQL."""
        return lambda handler: self._add_projection(name, of, tables, handler, for_each_batch(handler, timeout_seconds))

    def _add_projection(
        self,
        name: str,
        of: type[Aggregate] | Sequence[type[Aggregate]],
        tables: Sequence[Any],
        handler: Callable[..., Awaitable[None]],
        applier: Applier,
    ) -> Projection:
        projection = Projection(name or name_of(handler), of, tables, handler, applier, lambda: self.context)
        self._projection_admin.add(projection)
        self.resource(projection.open)
        return projection

    @cached_property
    def _projection_admin(self) -> ProjectionAdmin:
        admin = ProjectionAdmin(lambda: self.context)
        self.admin_app.include_router(admin.create_router())
        return admin

    def choreography(self, rules: Sequence[Rule], *, coordinator: str = "") -> None:
        """Take part in choreographed sagas: subscribe to the rules' events, run their actions and publish the outcomes.

        See `dockyard.choreography`. Call this once, with all of the service's rules.

        Args:
            rules: `ActionRule` and `CompensationRule` objects for this service's actions.
            coordinator: The peer that knows whether a distributed transaction has ended. The idempotency records of
                ended ones are purged after the retention period. Without a coordinator, they are kept.

        Raises:
            ValueError: If an action belongs to another service, two rules have the same trigger, a topic does not
                declare this service or each publisher's event types, or it already has rules.
        """
        if self.choreography_rules:
            raise ValueError(f"{self.name} already has choreography rules; pass all rules at once")
        runner = RuleRunner(self.name, rules, coordinator)
        self.choreography_rules = tuple(rules)
        for publish in (publish for rule in rules for publish in get_publications(rule)):
            self.publishes(publish.topic)
            publish.topic.check_publisher(self.name, publish.event_type)
        for subscription in runner.create_subscriptions(self._has_group_commit):
            self._messaging.add_subscription(subscription)
        self.resource(lambda context: runner.start(context, self._actions))

    def _has_group_commit(self, action: str) -> bool:
        return action in self._actions and self._actions[action].options.group_commit

    def http_client(self, peer: str, **options: Any) -> "Resource[httpx.AsyncClient]":
        """Declare an httpx client with timeouts, retries, a retry budget, a circuit breaker, a bulkhead and tracing.

        Transport errors and the statuses 408, 425, 429 and 5xx are retried, no earlier than `Retry-After`, if the
        method is idempotent or the request has an `Idempotency-Key`. The last response is returned whatever its status.
        Without one, a request raises an `httpx.TransportError` that is also `UnavailableError` or `InDoubtError`.

        Failing requests with the same value in the request extension `BREAKER_KEY` count once towards opening the
        breaker. The response extension `EARLIER_ATTEMPT_IN_DOUBT` is True if the server may have processed an earlier
        attempt. Both names are in `dockyard.resilience`.

        All users share the client, so it keeps no cookies between calls, unless `cookies` is a `CookieJar`.

        Args:
            peer: The name under which the settings' `peers` hold the base URL.
            **options: Those of `httpx.AsyncClient`, such as `timeout`, which limits each attempt as a whole. Also
                `attempts_max` (default 4), `deadline_seconds` for all attempts and redirects (10, or `timeout` if that
                is longer), `response_bytes_max` for a decoded body, streamed or not (16 MiB), `calls_max` for
                concurrent calls (128), and a `dockyard.resilience.BreakerConfig` as `breaker`.

        Raises:
            ValueError: For `base_url`, `http2`, `limits`, `mounts`, `transport`, a SOCKS proxy or an unknown option.
        """
        check_http_options(peer, options)
        return self.resource(lambda context: context.http_client(peer, **options))

    def grpc_client(self, peer: str) -> Resource[GrpcServiceClient]:
        """Declare a gRPC client, with retries and a circuit breaker, for a service in the settings' `peers`."""
        return self.resource(lambda context: context.grpc_client(peer))

    def rate_limited(
        self, policy: RateLimit, key: str, is_replay: ReplayCheck | None = None
    ) -> AbstractAsyncContextManager[Mapping[str, str]]:
        """Count the request that an `async with` block handles against a client's quota. See also `rate_limit`.

        Use it in a gRPC servicer or a route. If `is_replay` is true and all commands in the block are replays, the
        request counts against a separate quota that is ten times as large.

        Args:
            policy: Requests per window, such as ``"100/10s"``. Routes with the same policy share the quota.
            key: The identity to limit by. `current_caller().id` shares the quota with `rate_limit`'s default.
            is_replay: Returns a true value if the request's result is stored. The block then runs even without quota.
                Pass `lambda: command.find_result(idempotency_key)`.

        Returns:
            A context manager for the `RateLimit` headers, which a route can add to its response after the block.

        Raises:
            OverloadedError: With the code `rate-limited`, if the client has used its quota.
        """
        return use_quota(self.app, policy, key, is_replay)

    @property
    def admission(self) -> AdmissionController:
        """The adaptive concurrency limit of the running service, which the dependency `admit` also uses."""
        return get_admission_controller(self.app)

    def admission_control(
        self,
        create: Callable[[ServiceContext], AdmissionController],
        *,
        reject_early: Collection[str] = (),
        pass_replays: bool = False,
    ) -> None:
        """Replace the default `admission` controller, to set its limits or to add backpressure.

        Args:
            create: Returns the result of `ServiceContext.admission_controller`. It is called at startup.
            reject_early: Operations without path parameters, such as ``"POST /trips"``, that are rejected before
                routing and parsing while the controller has no capacity. This makes rejections cheap. They are not
                traced, and the application's middleware does not see them.
            pass_replays: Let up to 20 requests per second with an idempotency key past the early rejection, in case
                they are replays. The routes must then use `Depends(admit)` or `admission.acquire` too.
        """

        def install(context: ServiceContext) -> None:
            self.app.state.admission_controller = create(context)

        self.resource(install)
        install_early_rejection(self.app, reject_early, pass_replays=pass_replays)

    def add_servicer(self, name: str, create: Callable[[], Any], register: Callable[[Any, Any], None]) -> None:
        """Serve a gRPC service, with health checks, reflection, tracing and error mapping.

        Each method declares an access rule, with the decorators of `dockyard.auth`. The servicer is served on the
        internal port if a method allows services, and on the public port if one allows users or anyone.

        Args:
            name: The full name of the gRPC service, such as `travel.v1.TripService`.
            create: The servicer's class, or a function that returns the servicer. It is called at startup.
            register: The generated function `add_…Servicer_to_server`.
        """
        self._apis.servicers.append(DeclaredServicer(name, create, register))

    @asynccontextmanager
    async def running(
        self,
        settings: S,
        *,
        clock: Clock | None = None,
        safeguards: SafeguardFactories = ALL_SAFEGUARDS,
        background_tasks: bool = True,
    ) -> AsyncIterator[ServiceContext]:
        """Run the service in the current event loop without listening on any port, for tests and scripts.

        The database must be migrated. Call `app` through `httpx.ASGITransport`. For tokens, create a
        `dockyard.auth.DevelopmentIssuer`, and put its `public_key` into the setting `auth_development_key`.
        """
        async with self._open(settings, clock or SystemClock(), safeguards) as context:
            try:
                async with open_task_group() as group:
                    tasks = [group.create_task(_await(task)) for task in context.tasks if background_tasks]
                    yield context
                    for task in tasks:
                        task.cancel()
            finally:
                for drain in context.drain_hooks:
                    await drain()

    @asynccontextmanager
    async def lifespan(self, app: FastAPI, *, migrate: bool = False, **settings: object) -> AsyncIterator[None]:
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
        if not self._is_embedded:
            raise StartupError(f"to run {self.name} in your own application, pass `embedded=True` to `Service`")
        values = embedding.load_embedded_settings(self.settings_class, settings)
        with embedding.fill_in_telemetry(self.name, values), embedding.attach(app, self.app, values):
            if migrate:
                await migrate_service(self.process, values)
            async with self._build(values) as components, embedding.run_embedded(values, components):
                if self._sagas:
                    await embedding.wait_for_lease(self.context.membership)
                yield

    @property
    def process(self) -> ServiceDefinition[S]:
        """The definition from which `python -m dockyard` runs or migrates the service."""
        return ServiceDefinition(
            self.name, self.settings_class, self.migrations, self._build, self.metadata, self._is_embedded
        )

    @asynccontextmanager
    async def _open(self, settings: S, clock: Clock, safeguards: SafeguardFactories) -> AsyncIterator[ServiceContext]:
        if self._context is not None:
            raise RuntimeError(f"the service {self.name} is already running in this process")
        try:
            async with open_context(self.name, settings, clock, safeguards) as self._context:
                self.check_personal_data()
                await self._check_schema()
                await load_time_offset(self.context)
                for resource in self._resources:
                    await resource.open(self.context)
                await self._apis.protect(self.context, is_embedded=self._is_embedded)
                yield self.context
        finally:
            self._context = None

    async def _check_schema(self) -> None:
        from dockyard.db import schema  # noqa: PLC0415  (loads Alembic)

        schema.require_migrations(self.name, self.migrations)
        try:
            await schema.check_schema(self.context.database, self.migrations, self.name)
        except schema.SchemaMismatchError as error:
            if self._is_embedded:
                error.add_note("To migrate at startup, pass `migrate=True` to `service.lifespan`.")
            raise

    @asynccontextmanager
    async def _build(
        self, settings: S, safeguards: SafeguardFactories = ALL_SAFEGUARDS
    ) -> AsyncIterator[ServiceComponents]:
        async with self._open(settings, SystemClock(), safeguards) as context:
            if not self._is_embedded:  # The roles of an application's database are its own choice.
                await warn_about_excess_privileges(context.database)
            yield self._apis.create_components(context)


async def _await(task: BackgroundTask) -> None:
    await task()
