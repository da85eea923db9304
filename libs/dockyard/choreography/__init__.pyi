from .declarations import Choreography as Choreography
from .declarations import ChoreographyStep as ChoreographyStep
from .tracker import ChoreographyTracker as ChoreographyTracker
