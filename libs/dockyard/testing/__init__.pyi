from .participant_contract import ParticipantContract as ParticipantContract
from .running_system import RunningSystem as RunningSystem
from .simulation import SimulatedSaga as SimulatedSaga
from .simulation import simulate as simulate
