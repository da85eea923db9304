from .topics import Topic as Topic
