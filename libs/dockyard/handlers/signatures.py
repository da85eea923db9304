"""Checks of an application's function where it is declared, so that a mistake does not wait for an invocation."""

import inspect
from annotationlib import Format, ForwardRef
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

ARGUMENT_TYPES = {"tx": "Transaction", "call": "ExternalCall", "run": "SagaRun"}


def check_handler(function: Callable[..., Any], *parameter_names: str) -> None:
    """Check that the framework can await `function` with one positional argument for each name.

    The function's own parameters may have other names.

    Raises:
        TypeError: If it is not async, takes other arguments, or its annotations show that they are in another order.
    """
    name = name_of(function)
    remedy = f"declare it as `async def {name}({', '.join(parameter_names)})`"

    if not _is_async(function):
        is_generator = any(map(inspect.isasyncgenfunction, _layers_of(function)))
        problem = "must not contain `yield`" if is_generator else "is not async"
        raise TypeError(f"the handler {name} {problem}; {remedy}")

    _check_parameters(function, parameter_names, remedy)


def check_plain_function(function: Callable[..., Any], *parameter_names: str) -> None:
    """Check that the framework can call `function`, without awaiting it, with one positional argument for each name.

    Raises:
        TypeError: If it is async, or takes other arguments.
    """
    name = name_of(function)
    parameters = ", ".join(parameter_names)
    remedy = f"pass a plain function such as `lambda {parameters}: ...`"

    if not callable(function):
        raise TypeError(f"a value of type {name} is not a function; {remedy}")
    if _is_async(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"the function {name} must not be async; {remedy}")

    _check_parameters(function, parameter_names, remedy)


def name_of(function: Callable[..., Any]) -> str:
    """Return the name of a function, of the function inside a `partial`, or of the class of a callable object."""
    while isinstance(function, partial):
        function = function.func
    return getattr(function, "__name__", type(function).__name__)


def decorator_name(function: Callable[..., Any], phase: str) -> str:
    """Return the decorator that adds a phase to an action's function, such as `@reserve.try_`, for error messages."""
    attribute = "try_" if phase == "try" else phase.replace("-", "_")
    return f"@{name_of(function)}.{attribute}"


def _is_async(function: Callable[..., Any]) -> bool:
    return any(map(inspect.iscoroutinefunction, _layers_of(function)))


def _layers_of(function: Callable[..., Any]) -> Iterator[Callable[..., Any]]:
    """Yield a callable, and then each callable that it passes its calls on to."""
    yield function
    if isinstance(function, partial):
        yield from _layers_of(function.func)
    elif wrapped := getattr(function, "__wrapped__", None):
        yield from _layers_of(wrapped)
    elif callable(function):
        yield type(function).__call__


def _check_parameters(
    function: Callable[..., Any], parameter_names: tuple[str, ...], remedy: str
) -> None:
    try:
        name = name_of(function)
        signature = _signature_of(function)
    except ValueError:
        return  # Some built-ins, such as `str`, have no signature.

    try:
        arguments = signature.bind(*parameter_names).arguments
    except TypeError as error:
        raise TypeError(
            f"{name} cannot be called with ({', '.join(parameter_names)}): {error}; {remedy}"
        ) from None

    types = {}
    for parameter, argument in arguments.items():
        annotation = signature.parameters[parameter].annotation
        if annotation is not inspect.Parameter.empty:
            types[argument] = _type_name(annotation)

    for argument, expected in ARGUMENT_TYPES.items():
        has_other_type = types.get(argument, expected) != expected
        if has_other_type and expected in types.values():
            raise TypeError(f"the parameters of {name} are in the wrong order; {remedy}")


def _signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature of a decorator's wrapper, or that of the wrapped function if the wrapper takes `*args`."""
    own = inspect.signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF)
    passes_on = any(
        parameter.kind is parameter.VAR_POSITIONAL for parameter in own.parameters.values()
    )
    return inspect.signature(function, annotation_format=Format.FORWARDREF) if passes_on else own


def _type_name(annotation: object) -> str:
    """Return the name of a class. Types are compared by name, because an annotation may be a string."""
    if isinstance(annotation, ForwardRef):
        annotation = annotation.__forward_arg__

    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    qualified_name = name.partition("[")[0]
    return qualified_name.rpartition(".")[2]
