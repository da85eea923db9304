"""An application's own column type, in a module that a generated migration can import."""

from sqlalchemy import Text, TypeDecorator


class Colour(TypeDecorator[str]):
    impl = Text
    cache_ok = True
