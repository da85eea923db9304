"""A way to join a choreography in a test that is not about the participant's table of reactions."""

from typing import Any

from dockyard import Action, Service
from dockyard.choreography import Choreography
from dockyard.choreography.declarations import list_reactions


def join_step(
    service: Service[Any], choreography: Choreography, action: Action[Any, Any], **functions: Any
) -> None:
    """Call `service.join` with the reactions that the choreography gives the action."""
    (step,) = (step for step in choreography.steps if step.action is action)
    reactions = list_reactions(choreography, step)
    service.join(choreography, action, reactions=reactions, **functions)
