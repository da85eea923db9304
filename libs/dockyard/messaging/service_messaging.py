"""A service's declared topics and subscriptions, from which its relay and consumers are started."""

from collections.abc import Mapping, Sequence
from functools import partial

from dockyard.context.framework_context import FrameworkContext
from dockyard.jobs.queue import JobQueue
from dockyard.messaging.consumer import Consumer
from dockyard.messaging.event_queue import KIND_PREFIX
from dockyard.messaging.external_subscriber import ExternalSubscriber, ExternalSubscription
from dockyard.messaging.outbox import Publisher
from dockyard.messaging.queue_lag import QueueLag
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.subscriptions import EventDispatcher, Subscription
from dockyard.messaging.topics import Topic, published_streams, subscribed_streams, topic_of
from dockyard.process.dependency_check import check_dependency
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


class ServiceMessaging:
    """The topics that one service publishes to, and its subscriptions by topic."""

    def __init__(self, service: str) -> None:
        self._service = service
        self.published: list[Topic] = []
        self.subscriptions: dict[Topic, list[Subscription]] = {}
        self.external: dict[str, ExternalSubscription] = {}
        self.broker: RedisStreamsBroker | None = None

    def add_published(self, topic: Topic) -> None:
        """Declare a topic that the service publishes to. Raises `ValueError` if the topic does not allow it."""
        if self._service not in topic.publishers:
            raise ValueError(
                f"service {self._service!r} is not a publisher of topic {topic.name!r}; add it to `publishers`, "
                "so that the subscribers read its events"
            )

        self._check_unique(topic)
        if topic not in self.published:
            self.published.append(topic)

    def add_subscription(self, subscription: Subscription) -> None:
        """Declare a subscription. Raises `ValueError` if the service is not a subscriber of its topic."""
        self._add_subscribed(subscription.topic).append(subscription)

    def add_external(self, subscription: ExternalSubscription) -> None:
        """Declare an external subscription. Raises `ValueError` as `add_subscription` does, or if its name is taken."""
        topic = subscription.selector.topic
        if subscription.group in self.external:
            raise ValueError(
                f"topic {topic.name!r} already has an external subscriber named {subscription.name!r}"
            )

        self._add_subscribed(topic)
        self.external[subscription.group] = subscription

    def list_event_types(self, topic: Topic) -> Sequence[type]:
        """Return the event types of a subscribed topic that any subscription wants."""
        selectors = [
            *self.subscriptions[topic],
            *(item.selector for item in self.external.values()),
        ]

        wanted: set[type] = set()
        for selector in selectors:
            if selector.topic is topic:
                wanted.update(selector.event_types)

        return [event for event in topic.events if event in wanted]

    async def start(self, context: FrameworkContext) -> None:
        """Start the relay and one consumer per subscribed topic. A service without topics does not connect to Redis.

        Raises:
            StartupError: If the Redis server is misconfigured.
        """
        context.get(JobQueue)  # Even without topics, it parks the messages of removed subscribers.
        if not (self.published or self.subscriptions):
            return

        read = {
            stream: [topic.consumer_group(self._service)]
            for topic in self.subscriptions
            for stream in subscribed_streams(topic)
        }
        published = published_streams(self._service, self.published)
        broker = await _open_broker(context, {**read, **published})
        self.broker = broker

        context.get(Publisher).start(self.published, broker)
        if broker is None:
            return

        for topic, subscriptions in self.subscriptions.items():
            dispatcher = EventDispatcher(topic, subscriptions)
            external = [
                ExternalSubscriber(context, item)
                for item in self.external.values()
                if item.selector.topic is topic
            ]
            consumer = Consumer(
                context,
                broker,
                topic,
                context.name,
                dispatcher.apply,
                context.clock,
                accepts=dispatcher.accepts,
                list_replaced=dispatcher.list_replaced,
                is_grouped=_is_grouped(topic, subscriptions),
                external=external,
            )
            context.add_poller(consumer.run)

        queues = {
            KIND_PREFIX + topic.consumer_group(self._service): topic for topic in self.subscriptions
        }
        queues |= {queue: item.selector.topic for queue, item in self.external.items()}
        if queues:
            context.add_poller(partial(context.get(QueueLag).run, broker, queues))

    def _add_subscribed(self, topic: Topic) -> list[Subscription]:
        topic.consumer_group(self._service)
        self._check_unique(topic)
        return self.subscriptions.setdefault(topic, [])

    def _check_unique(self, topic: Topic) -> None:
        # Two consumers of the same group would each skip the events that only the other one handles.
        known_topics = (*self.published, *self.subscriptions)
        if any(known.name == topic.name and known is not topic for known in known_topics):
            raise ValueError(
                f"topic {topic.name!r} is declared twice; declare it once and import it"
            )


def _is_grouped(topic: Topic, subscriptions: Sequence[Subscription]) -> bool:
    """Return whether a topic's events may share transactions. Warn if only some of its handlers allow that."""
    handlers = [
        handler for subscription in subscriptions for handler in subscription.list_handlers()
    ]
    ungrouped = [name for name, is_grouped in handlers if not is_grouped]
    if 0 < len(ungrouped) < len(handlers):
        log.warning(
            "group commit is off for all handlers of this topic, because those in `handlers` do not use it:"
            " declare them with `subscribe_batch`, or pass `group_commit=True` to `action` or `track`",
            extra={"topic": topic.name, "handlers": ", ".join(ungrouped)},
        )
    return not ungrouped


async def _open_broker(
    context: FrameworkContext, groups_by_stream: Mapping[str, Sequence[str]]
) -> RedisStreamsBroker | None:
    if not context.settings.redis_url:
        log.warning(
            "messaging is off because redis_url is not set: events stay in the outbox, and none are consumed"
        )
        return None

    topic_count = len(set(map(topic_of, groups_by_stream)))
    broker = RedisStreamsBroker.open(
        context.settings.redis_url, context.settings.redis_namespace, topic_count
    )
    context.lifecycle.exit_stack.push_async_callback(broker.close)

    await broker.check(context.name, groups_by_stream)
    context.add_poller(partial(check_dependency, "redis", broker.ping, context.clock))
    return broker
