"""The framework's side of a `Service`: what has been declared, and how it is checked and opened at startup."""

import inspect
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from sqlalchemy import MetaData

from dockyard.admin.audit_trail import read_trail_message, trail_router
from dockyard.admin.choreographies import ChoreographySource
from dockyard.admin.http_api import transaction_router
from dockyard.admin.message_dry_run import message_dry_run_router
from dockyard.admin.message_progress import message_progress_router
from dockyard.admin.types import DistributedTransactionSource
from dockyard.choreography.declarations import Choreography, ChoreographyStep
from dockyard.choreography.reactions import Reaction
from dockyard.choreography.tracker import ChoreographyTracker, list_hook_replacements
from dockyard.clock import Clock, SystemClock
from dockyard.commands.command_handler import CommandHandler
from dockyard.context.framework_context import FrameworkContext, commit_failpoints, open_context
from dockyard.context.safeguards import ALL_SAFEGUARDS, Safeguards
from dockyard.db.roles import warn_about_excess_privileges
from dockyard.erasure.contract import erase_action
from dockyard.erasure.eraser import ErasureFunction, StoredTypes
from dockyard.errors import StartupError
from dockyard.eventsourcing.admin import ProjectionAdmin
from dockyard.eventsourcing.aggregate import Aggregate, definition_of, find_aggregates
from dockyard.eventsourcing.projection import Projection
from dockyard.eventsourcing.repository import Repository
from dockyard.eventsourcing.topic_history import (
    HISTORY_SERVICE,
    TopicHistory,
    create_history_servicer,
)
from dockyard.messaging.dead_letters import dead_letter_router
from dockyard.messaging.service_messaging import ServiceMessaging
from dockyard.messaging.subscriptions import Subscription
from dockyard.messaging.topics import Topic
from dockyard.participant.action import Action
from dockyard.participant.external.resolution import resolution_router
from dockyard.participant.registered_actions import RegisteredAction
from dockyard.participant.servicer import PARTICIPANT_SERVICE, create_servicer
from dockyard.personal_data import marked_fields, refuse_personal_data
from dockyard.process.failpoints import declare_failpoints
from dockyard.saga.coordinator.api import (
    Coordinator,
    RunningCoordinator,
    compile_sagas,
    open_coordinator,
)
from dockyard.saga.coordinator.outcome_service import COORDINATOR_SERVICE, OutcomeServicer
from dockyard.saga.coordinator.versions import check_without_coordinator
from dockyard.saga.declaration.builder import Saga
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.steps.external_action import ExternalStepAction, list_external_steps
from dockyard.service.apis import DeclaredServicer, ServiceApis
from dockyard.service.backlogs import name_backlogs
from dockyard.service.fault_routes import load_time_offset
from dockyard.service.serve import ServiceComponents, ServiceDefinition
from dockyard.service.stored_names import StoredName, register_names
from dockyard.settings import ServiceSettings
from dockyard.timers.http_api import timer_router
from dockyard.v1.coordination_pb2_grpc import add_CoordinatorServiceServicer_to_server
from dockyard.v1.history_pb2_grpc import add_HistoryServiceServicer_to_server
from dockyard.v1.participant_pb2_grpc import add_ParticipantServiceServicer_to_server

# Alembic is slow to import.
lazy from dockyard.db import schema


class Resource[T]:
    """A handle to an object that exists while its service runs. Call the handle to get the object."""

    def __init__(self, name: str, open_value: Callable[[FrameworkContext], Any]) -> None:
        self._name = name
        self._open_value = open_value
        self._values: list[T] = []

    def __call__(self) -> T:
        """Return the object. Raises `RuntimeError` if the service is not running, or has not opened it yet."""
        if not self._values:
            raise RuntimeError(
                f"{self._name} is not open: resources open at startup, in the order of declaration"
            )
        return self._values[0]

    async def open(self, context: FrameworkContext) -> None:
        """Create the object. The service calls this at startup."""
        exit_stack = context.lifecycle.exit_stack
        exit_stack.callback(self._values.clear)

        if inspect.isasyncgenfunction(self._open_value):
            open_value = asynccontextmanager(self._open_value)
            value = await exit_stack.enter_async_context(open_value(context))
        else:
            value = self._open_value(context)

        if inspect.iscoroutine(value):
            value = await value
        self._values.append(value)


class ServiceRegistry[S: ServiceSettings]:
    """The declarations of one `Service`, from which its process is opened and `dockyard check` reads its contracts.

    Attributes:
        apis: The REST and gRPC APIs.
        messaging: The topics and subscriptions.
        actions: The implemented actions, by name.
        commands: The commands.
        sagas: The versions and variants of the sagas that the service coordinates.
        trackers: The choreographies that the service starts.
        joined: The steps of choreographies with which the service has joined.
        grpc_peers: The peers for which the service has declared a gRPC client.
        http_peers: The peers for which the service has declared an HTTP client.
        stored_names: The names of the commands, schedules, projections and tracked choreographies.
        repositories: The read access to aggregates, by their class.
        histories: The topics whose messages the service derives from stored events, by name.
        projections: The read models.
        imported_types: The types that a `KafkaBridge` imports, by their name in dead letters, for an erasure.
        erasure_function: The application's part of an erasure, if it has one.
        max_lag_seconds: The limits of backpressure, or None if the service has not declared admission control.
    """

    def __init__(
        self,
        name: str,
        settings_class: type[S],
        migrations: Path | None,
        metadata: MetaData | None,
        apis: ServiceApis,
        *,
        is_embedded: bool,
    ) -> None:
        self.name = name
        self.is_embedded = is_embedded
        self.process = ServiceDefinition(
            name, settings_class, migrations, self.build, metadata, is_embedded, apis.app.version
        )
        self.apis = apis
        self.messaging = ServiceMessaging(name)

        self.actions: dict[str, RegisteredAction[Any, Any]] = {}
        self.commands: list[CommandHandler[Any, Any]] = []
        self.sagas: list[CompiledSaga] = []
        self.trackers: list[ChoreographyTracker] = []
        self.joined: list[tuple[Choreography, ChoreographyStep]] = []
        self.grpc_peers: set[str] = set()
        self.http_peers: set[str] = set()
        self.stored_names: list[StoredName] = []
        self.repositories: dict[type[Aggregate], Repository[Any]] = {}
        self.histories: dict[str, TopicHistory] = {}
        self.projections: list[Projection] = []
        self.imported_types: dict[str, type] = {}
        self.erasure_function: ErasureFunction | None = None
        self.max_lag_seconds: Mapping[Any, float] | None = None
        self._resources: list[Resource[Any]] = []
        self._handler_names: set[str] = set()
        self._context: FrameworkContext | None = None

        self.add_resource(self.messaging.start)
        self.apis.admin_app.include_router(dead_letter_router(lambda: self.context))
        self.apis.admin_app.include_router(resolution_router(lambda: self.context))
        self.apis.admin_app.include_router(message_dry_run_router(lambda: self.context))
        self.apis.admin_app.include_router(message_progress_router(lambda: self.context.database))
        self.apis.admin_app.include_router(timer_router(lambda: self.context.database))
        self.add_resource(self.apis.reset_load_protection)
        declare_failpoints(*commit_failpoints(name))

    @property
    def context(self) -> FrameworkContext:
        """The running service. Raises `RuntimeError` if it is not running."""
        if self._context is None:
            remedy = (
                "enter `service.lifespan(app)` in the application's lifespan"
                if self.is_embedded
                else "use it in a route or a handler, and in a test enter `service.running(settings)` first"
            )
            raise RuntimeError(f"the service {self.name} is not running: {remedy}")
        return self._context

    @asynccontextmanager
    async def open(
        self, settings: S, clock: Clock, safeguards: Safeguards = ALL_SAFEGUARDS
    ) -> AsyncIterator[FrameworkContext]:
        """Check the declarations and the schema, and open the resources in order. They are closed on exit."""
        if self._context is not None:
            raise RuntimeError(f"the service {self.name} is already running in this process")
        self.complete_choreographies()
        self.check_histories()

        try:
            async with open_context(self.name, settings, clock, safeguards) as self._context:
                self.check_personal_data()
                await self._check_schema()
                names = [*self.stored_names, *self._list_class_names()]
                await register_names(self.context.database, names)
                await load_time_offset(self.context)
                if not self._has_coordinator():
                    await check_without_coordinator(self.context)

                for resource in self._resources:
                    await resource.open(self.context)
                await self.apis.protect(self.context, is_embedded=self.is_embedded)

                yield self.context
        finally:
            self._context = None

    @asynccontextmanager
    async def build(
        self, settings: S, safeguards: Safeguards = ALL_SAFEGUARDS
    ) -> AsyncIterator[ServiceComponents]:
        """Open the service, and yield the servers and tasks that its process runs."""
        async with self.open(settings, SystemClock(), safeguards) as context:
            if not self.is_embedded:  # The roles of an application's database are its own choice.
                await warn_about_excess_privileges(context.database)
            yield self.apis.create_components(context)

    def add_resource(self, open_value: Callable[[FrameworkContext], Any]) -> Resource[Any]:
        """Declare what is opened at startup, after all earlier declarations. See `Service.resource`."""
        name = getattr(open_value, "__name__", "a resource")
        resource: Resource[Any] = Resource(name, open_value)
        self._resources.append(resource)
        return resource

    def reserve_name(self, name: str) -> None:
        """Check that the name of an action or command is unique, because it scopes their idempotency records."""
        if name in self._handler_names:
            raise ValueError(f"{self.name} already has an action or command named {name}")
        self._handler_names.add(name)

    def add_action[ActionT: RegisteredAction[Any, Any]](self, registered: ActionT) -> ActionT:
        """Register an implementation of an action. `Service.action` and its variants call this."""
        action = registered.action
        if action.participant != self.name:
            raise ValueError(
                f"{action.name} is an action of {action.participant}, not of {self.name}"
            )
        self.reserve_name(action.name)

        if not self.actions:
            self._add_participant_apis()

        self.actions[action.name] = registered
        self.add_resource(registered.start)
        return registered

    def add_reaction(self, reaction: Reaction) -> None:
        """Register a step of a choreography. See `Service.join`."""
        choreography = reaction.choreography
        action = reaction.step.action.name
        if (choreography, reaction.step) in self.joined:
            raise ValueError(f"{action} has already joined the choreography {choreography.name}")
        self.joined.append((choreography, reaction.step))

        def list_handlers() -> list[tuple[str, bool]]:
            return [(action, action in self.actions and self.actions[action].options.group_commit)]

        topic = choreography.topic
        self.messaging.add_published(topic)
        subscription = Subscription(
            topic,
            reaction.triggers,
            reaction.handle,
            None,
            list_handlers,
            replaces=reaction.replaces,
        )
        self.messaging.add_subscription(subscription)
        self.add_resource(lambda context: reaction.start(context, self.actions))

    def add_tracker(self, tracker: ChoreographyTracker, *, group_commit: bool) -> None:
        """Register a choreography that this service starts. See `Service.track`."""
        if any(
            tracker.kind == other.kind or tracker.choreography is other.choreography
            for other in self.trackers
        ):
            raise ValueError(f"{self.name} already tracks the choreography {tracker.kind}")

        self.trackers.append(tracker)
        self.stored_names.append(
            StoredName("choreography", f"{tracker.kind} ({tracker.choreography.signature})")
        )

        topic = tracker.choreography.topic
        handlers = [(f"the tracker of {tracker.kind}", group_commit)]
        events = [event for step in tracker.choreography.steps for event in step.events]
        self.messaging.add_published(topic)
        subscription = Subscription(
            topic,
            events,
            tracker.handle,
            None,
            lambda: handlers,
            replaces=list_hook_replacements(tracker.choreography),
            replaces_only_failed=True,  # The flow's timeline needs the others.
        )
        self.messaging.add_subscription(subscription)
        self.add_resource(lambda context: tracker.open(context, self.messaging.broker))

    @property
    def choreographies(self) -> Sequence[Choreography]:
        """The choreographies that the service tracks or has joined."""
        tracked = [tracker.choreography for tracker in self.trackers]
        joined = [choreography for choreography, _ in self.joined]
        return list(dict.fromkeys([*tracked, *joined]))

    def complete_choreographies(self) -> None:
        """Check that the service has joined with all of its steps, and give its trackers the coordinator's APIs."""
        for choreography in self.choreographies:
            for step in choreography.steps:
                if step.action.participant == self.name and (choreography, step) not in self.joined:
                    raise StartupError(
                        f"pass {step.action} and the choreography {choreography.name} to `service.join`"
                    )

        if self.trackers and not self._has_coordinator():
            self.add_coordinator((), None)

    def add_coordinator(
        self, sagas: Sequence[Saga[Any]], own: DistributedTransactionSource | None
    ) -> Coordinator:
        """Register the sagas with their external steps, the admin API and the API for participants."""
        if self._has_coordinator():
            raise ValueError(
                f"the service {self.name} already has a coordinator; pass all sagas at once"
            )
        compiled = compile_sagas(self.name, sagas, self._list_tracked_actions())

        async def coordinator(context: FrameworkContext) -> RunningCoordinator:
            source = ChoreographySource(context, self.trackers, own) if self.trackers else own
            participants = [action.participant for action in self._list_tracked_actions()]
            return await open_coordinator(context, compiled, source, participants)

        running = self.add_resource(coordinator)
        for step in list_external_steps(compiled.values()):
            step_action = ExternalStepAction(lambda: self.context, lambda: running().runtime, step)
            self.reserve_name(step_action.action.name)
            self.add_resource(step_action.start)

        self.apis.readiness_checks.append(lambda: running().runtime.isolation.check())  # noqa: PLW0108  (late binding)
        self.apis.admin_app.include_router(transaction_router(lambda: running().admin))
        servicer = DeclaredServicer(
            COORDINATOR_SERVICE,
            lambda: OutcomeServicer(running().outcomes),
            add_CoordinatorServiceServicer_to_server,
        )
        self.apis.servicers.append(servicer)

        self.sagas += compiled.values()
        return Coordinator(compiled, running)

    def add_history(self, history: TopicHistory) -> None:
        """Register the mapping of a topic's history, and serve it to the topic's readers. See `Service.history`."""
        topic = history.topic
        topic.refuse_if_choreographed()
        if topic.name in self.histories:
            raise ValueError(
                f"topic {topic.name!r} already has a history: pass all of its aggregates in `of`"
            )
        if topic.publishers != (self.name,):
            raise ValueError(
                f"topic {topic.name!r} can have a history in {self.name!r} only if that is its only publisher"
            )

        if topic.readers and not any(item.name == HISTORY_SERVICE for item in self.apis.servicers):
            servicer = DeclaredServicer(
                HISTORY_SERVICE,
                lambda: create_history_servicer(self.context, self.histories),
                add_HistoryServiceServicer_to_server,
            )
            self.apis.servicers.append(servicer)
        if topic.subscribers:
            self.messaging.add_published(topic)

        topic.has_history = True
        self.histories[topic.name] = history

    def add_projection(self, projection: Projection, *, is_named: bool) -> None:
        """Register a read model. See `Service.projection`."""
        topic = projection.topic
        if topic and self.name in topic.publishers:
            raise ValueError(
                f"{self.name} has the events of topic {topic.name!r} itself: pass their aggregate in `of`"
            )
        if topic and self.name not in topic.readers:
            raise ValueError(
                f"service {self.name!r} is not a reader of topic {topic.name!r}; add it to `readers`"
            )

        self.projection_admin.add(projection)
        self.projections.append(projection)
        self.stored_names.append(StoredName("projection", projection.name, is_explicit=is_named))
        self.add_resource(projection.open)

    @property
    def history_topics(self) -> Sequence[Topic]:
        """The topics whose history the service offers or follows."""
        offered = [history.topic for history in self.histories.values()]
        followed = [projection.topic for projection in self.projections if projection.topic]
        return list(dict.fromkeys([*offered, *followed]))

    def check_histories(self) -> None:
        """Raise `StartupError` if a topic lacks its history, or has personal data. `dockyard check` calls this too."""
        for topic in self.published_topics:
            if topic.readers and topic.name not in self.histories:
                raise StartupError(
                    f"topic {topic.name!r} has `readers`, but no history: declare it with `service.history`"
                )

        for topic in self.history_topics:
            if marked := [event for event in topic.events if marked_fields(event)]:
                raise StartupError(
                    f"topic {topic.name!r} has a history, so {marked[0].__name__} cannot have personal data: a"
                    " reader's copy would outlive an erasure. Send an id instead, or use another topic for it"
                )

    @cached_property
    def projection_admin(self) -> ProjectionAdmin:
        """The admin API of the projections, which exists from the first one on."""
        admin = ProjectionAdmin(lambda: self.context)
        self.apis.admin_app.include_router(admin.create_router())
        return admin

    @property
    def published_topics(self) -> Sequence[Topic]:
        """The topics that the service has declared with `publishes` or for a choreography."""
        return tuple(self.messaging.published)

    @property
    def subscribed_events(self) -> Mapping[Topic, Sequence[type]]:
        """The event types for which the service has a handler, by topic."""
        return {
            topic: self.messaging.list_event_types(topic) for topic in self.messaging.subscriptions
        }

    def list_stored_types(self) -> StoredTypes:
        """Return the types of all payloads that the service can store, for an erasure."""
        topics = (*self.published_topics, *self.subscribed_events)
        events = {
            f"{topic.name}:{topic.codec(event).name}": event
            for topic in topics
            for event in topic.events
        }

        return StoredTypes(
            aggregates={definition_of(cls).name: cls for cls in self.repositories},
            messages=events | self.imported_types,
            timers={
                item.name: item.request_type
                for item in self.commands
                if isinstance(item.request_type, type)
            },
            sagas=[(saga.plan.name, saga.declaration.input_codec.type) for saga in self.sagas],
            actions={
                name: registered.action.request_codec.type
                for name, registered in self.actions.items()
            },
        )

    def resolve_backlogs(self) -> Mapping[str, float]:
        """Return the limits of backpressure by the names of their lags. Raises `StartupError` for an unknown one."""
        saga_names = [saga.plan.name for saga in self.sagas]
        return name_backlogs(self.max_lag_seconds or {}, self.messaging.published, saga_names)

    def check_personal_data(self) -> None:
        """Check that an erasure can reach all marked fields of this service. Startup and `dockyard check` call this.

        Raises:
            StartupError: If the service lacks `erasure`, or a saga that erases has a marked field in its input.
            TypeError: If a result has a marked field.
        """
        self._require_erasure()
        self._refuse_personal_results()

    def _list_class_names(self) -> Iterator[StoredName]:
        for name in self.list_stored_types().messages:
            yield StoredName("event", name)

        for aggregate in map(definition_of, find_aggregates()):
            yield StoredName("aggregate", aggregate.name)
            for event in aggregate.events.versions:
                yield StoredName("stored event", f"{aggregate.name}:{event}")

    async def _check_schema(self) -> None:
        schema.require_migrations(self.name, self.process.migrations)
        try:
            await schema.check_schema(self.context.database, self.process.migrations, self.name)
        except schema.SchemaMismatchError as error:
            if self.is_embedded:
                error.add_note("To migrate at startup, pass `migrate=True` to `service.lifespan`.")
            raise

    def _has_coordinator(self) -> bool:
        return any(servicer.name == COORDINATOR_SERVICE for servicer in self.apis.servicers)

    def _list_tracked_actions(self) -> list[Action[Any, Any]]:
        return [step.action for tracker in self.trackers for step in tracker.choreography.steps]

    def _add_participant_apis(self) -> None:
        servicer = DeclaredServicer(
            PARTICIPANT_SERVICE,
            lambda: create_servicer(self.context, partial(read_trail_message, self.context)),
            add_ParticipantServiceServicer_to_server,
        )
        self.apis.servicers.append(servicer)
        self.apis.app.include_router(trail_router(lambda: self.context))

    def _require_erasure(self) -> None:
        marked = self.list_stored_types().find_marked()
        if marked and erase_action(self.name).name not in self.actions:
            raise StartupError(
                f"{self.name} can store the personal data in {marked[0].__name__}, but could not erase it:"
                " call `service.erasure()`, and add `erase_action` for this service to the saga that erases"
            )

        for saga in self.sagas:
            is_erasing = any(
                activity.action is erase_action(self.name) for activity in saga.remote_activities
            )
            if is_erasing and marked_fields(saga.declaration.input_codec.type):
                raise StartupError(
                    f"the saga {saga.plan.name} would wait for its own end, because it erases personal data and has"
                    " some in its input: start the erasure as a second saga, whose input has only ids"
                )

    def _refuse_personal_results(self) -> None:
        """Repeat the check of each declaration, which cannot see the marks in a class that is defined later."""
        results = [(name, item.action.result_codec.type) for name, item in self.actions.items()]
        results += [(command.name, command.result_type) for command in self.commands]
        for saga in self.sagas:
            results += [(step.name, step.result_codec.type) for step in saga.plan.steps]

        for name, result_type in results:
            if marked_fields(result_type):
                refuse_personal_data(result_type, f"the result of {name}")
