# The compiled module is inside a package, because type checkers look for the types of an installation only there.
from .cfgstore import *  # noqa: F403
from .cfgstore import __all__ as __all__
from .cfgstore import __doc__ as __doc__
