"""An action that returns its request, and its commands."""

from dataclasses import dataclass

from dockyard.participant.action import Action
from dockyard.v1 import participant_pb2
from tests.support.participant_commands import make_command


@dataclass(frozen=True)
class Name:
    text: str


ECHO = Action("hotels", "echo", request=Name, result=Name)


def command(name: str) -> participant_pb2.Command:
    return make_command(ECHO, Name(name), name)
