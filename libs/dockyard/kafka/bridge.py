"""The declaration of a service's exports to Kafka and imports from it."""

import re
from collections.abc import Callable
from importlib.util import find_spec
from typing import Any

from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import StartupError, check_timeout
from dockyard.handlers.signatures import check_handler
from dockyard.kafka.importer import Importer, ImportHandler, MessageHandler
from dockyard.kafka.records import ANY_TYPE, to_record
from dockyard.kafka.settings import KafkaSettings
from dockyard.messaging.external_subscriber import Delivery
from dockyard.messaging.topics import Topic
from dockyard.payloads import codec_for
from dockyard.personal_data import find_marks, marked_fields
from dockyard.service.service import Service
from dockyard.settings import load_settings
from dockyard.type_hints import read_annotations

# Tools import a service without the extra `kafka`.
lazy from dockyard.kafka.client import KafkaReader, KafkaWriter, check_settings


class KafkaBridge:
    """A service's connection to a Kafka cluster. The service starts and stays ready while Kafka is down.

    `settings` default to those in the environment, which are read at startup.
    """

    def __init__(self, service: Service[Any], settings: KafkaSettings | None = None) -> None:
        self._service = service
        self._settings = service.resource(lambda _: settings or load_settings(KafkaSettings))
        service.registry.add_resource(self._start)
        self._imports: dict[str, dict[str, ImportHandler]] = {}
        self._writer: Callable[[], KafkaWriter] | None = None

    def export(
        self,
        topic: Topic,
        event_type: type,
        *more_types: type,
        to: str,
        convert: Callable[[Any], Any] | None = None,
    ) -> None:
        """Write events to a Kafka topic as CloudEvents: at least once, and in order for each key.

        Args:
            topic: The topic to read. It must list this service in `subscribers`, even if the service publishes it.
            event_type: The type of the events to export.
            *more_types: Further types.
            to: The Kafka topic.
            convert: Returns the public event for an event, or None to leave it out. It is called several times for
                an event, and must give equal results. The name of the result's type is the CloudEvent's `type`.

        Raises:
            TypeError: If a type that would be written has a field that is marked as personal data.
        """
        if convert:
            _refuse_personal_data(read_annotations(convert).get("return"))
        else:
            for exported in (event_type, *more_types):
                _refuse_personal_data(exported)

        if not self._writer:
            self._writer = self._service.registry.add_resource(self._open_writer)
        writer = self._writer

        # The handler must not leave events out itself: whenever it returns, Kafka counts as available.
        when = (lambda event: convert(event) is not None) if convert else None

        @self._service.subscribe_external(
            topic, event_type, *more_types, name=f"kafka.{_check_name(to)}", when=when
        )
        async def export_to_kafka(delivery: Delivery, event: Any) -> None:
            public = convert(event) if convert else event
            public_type: type = type(public)
            if marked_fields(public_type):
                _refuse_personal_data(public_type)

            record = to_record(delivery, public, self._settings().namespace)
            await writer().send(to, record)

    def subscribe[HandlerT: MessageHandler](
        self,
        topic: str,
        value_type: type,
        *,
        event_type: str = ANY_TYPE,
        skip_existing: bool = False,
        timeout_seconds: float | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Declare a handler, `async def handle(tx, message)`, for the committed records of a Kafka topic.

        Each record has its own transaction, takes effect once, and is handled in order for its key. If it cannot be
        decoded, or the handler raises or times out, it is retried, and finally becomes a dead letter.

        Args:
            topic: The Kafka topic.
            value_type: A Pydantic model, dataclass or msgspec struct for JSON, or a protobuf message for binary values.
            event_type: Handle only the CloudEvents of this `type`. By default the handler gets all records that no
                other handler gets. A CloudEvent without a handler is skipped.
            skip_existing: Begin after the records that the topic has when this service first imports it.
            timeout_seconds: How long the handler may run, while its key's later records wait. See `Service.action`.

        Raises:
            ValueError: If the topic has a handler for this `event_type`, or one with another `skip_existing`.
        """
        check_timeout(timeout_seconds)

        def register(function: HandlerT) -> HandlerT:
            check_handler(function, "tx", "message")
            handlers = self._imports.setdefault(_check_name(topic), {})
            stored_type = f"kafka/{topic}:{event_type}"

            if stored_type in self._service.registry.imported_types or not event_type:
                raise ValueError(
                    f"each handler of the Kafka topic {topic} needs an `event_type` of its own"
                )
            if any(other.skip_existing != skip_existing for other in handlers.values()):
                raise ValueError(
                    f"all handlers of the Kafka topic {topic} need the same `skip_existing`"
                )

            handlers[event_type] = ImportHandler(
                function, codec_for(value_type), skip_existing, timeout_seconds
            )
            self._service.registry.imported_types[stored_type] = value_type
            return function

        return register

    def _start(self, context: FrameworkContext) -> None:
        if find_spec("confluent_kafka") is None:
            raise StartupError(
                "the Kafka bridge needs a client library: install the extra `dockyard[kafka]`"
            )

        check_settings(self._settings())
        for topic, handlers in self._imports.items():
            settings = self._settings()
            importer = Importer(context, topic, handlers)
            reader = KafkaReader(settings, importer, context.clock)
            context.add_poller(reader.run)

    def _open_writer(self, context: FrameworkContext) -> KafkaWriter:
        return KafkaWriter(self._settings(), context)


def _check_name(topic: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", topic):
        raise ValueError(
            f"the Kafka topic {topic!r} is invalid; use up to 249 letters, digits, '.', '_' and '-'"
        )
    return topic


def _refuse_personal_data(exported: Any) -> None:
    if find_marks(exported):
        raise TypeError(
            f"{exported} has personal data, which no erasure can remove from Kafka:"
            " pass a function as `convert` that returns an event without it"
        )
