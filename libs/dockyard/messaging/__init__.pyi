from .external_subscriber import Delivery as Delivery
from .topics import Topic as Topic
