"""Prints what the Python module offers, one fact on each line."""

import inspect

import cfgstore


def signature(name, function):
    try:
        parameters = list(inspect.signature(function).parameters.values())
    except (TypeError, ValueError):
        return
    required = [p for p in parameters if p.default is p.empty and p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    print("function", name, "requires", len(required))
    for index, p in enumerate(parameters):
        place = "keyword" if p.kind is p.KEYWORD_ONLY else f"#{index}"
        if p.kind is p.POSITIONAL_ONLY and p.name != "self":
            place += "-only"
        print("parameter", name, place, p.replace(annotation=p.empty))


def members(cls):
    """Returns the members that a class has from itself and from the module's other classes."""
    own = [base for base in reversed(cls.__mro__) if base.__module__ == "cfgstore"]
    return {name: value for base in own for name, value in vars(base).items()}


for name in cfgstore.__all__:
    item = getattr(cfgstore, name)
    print("name", name)
    if inspect.isclass(item):
        for base in item.__mro__[1:-1]:
            print("class", name, "is a", base.__name__)
        for member, value in members(item).items():
            if member not in ("__doc__", "__module__", "__weakref__", "__new__", "__dict__"):
                print("name", f"{name}.{member}")
                if callable(value) and not member.startswith("__"):
                    signature(f"{name}.{member}", value)
    elif callable(item):
        signature(name, item)
