"""cfgstore.pyi matches the module."""

import ast
import inspect
import os
import subprocess
import unittest

import cfgstore
from .support import new_directory

STUB = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cfgstore.pyi")
# Attributes that every class has.
INHERITED = set(dir(object)) | {"__weakref__", "__dict__", "__new__"}
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def parameters(function):
    """Names of a function's positional and keyword-only parameters, each with whether it may be left out."""
    if isinstance(function, FUNCTIONS):
        positional = function.args.posonlyargs + function.args.args
        required = len(positional) - len(function.args.defaults)
        named = [(arg.arg, index >= required) for index, arg in enumerate(positional)]
        keyword = zip(function.args.kwonlyargs, function.args.kw_defaults)
        # A parameter that only some overloads have may be left out.
        overloads = getattr(function, "overloads", [function])
        always = set.intersection(*({arg.arg for arg in overload.args.args} for overload in overloads))
        named = [(name, optional or name not in always) for name, optional in named]
        return named, [(arg.arg, default is not None) for arg, default in keyword]
    signature = inspect.signature(function).parameters.values()
    empty = inspect.Parameter.empty
    return (
        [(p.name, p.default is not empty) for p in signature if p.kind is not p.KEYWORD_ONLY],
        [(p.name, p.default is not empty) for p in signature if p.kind is p.KEYWORD_ONLY],
    )


def defined(body):
    """Returns the definitions by name. For overloads it returns the last, with all of them in .overloads."""
    found = {}
    for node in body:
        if isinstance(node, FUNCTIONS):
            earlier = found.get(node.name)
            node.overloads = (earlier.overloads if earlier else []) + [node]
            found[node.name] = node
        elif isinstance(node, ast.ClassDef):
            found[node.name] = node
        elif isinstance(node, ast.AnnAssign):
            found[node.target.id] = node
    return found


class Stub(unittest.TestCase):
    def setUp(self):
        with open(STUB, encoding="utf-8") as stub:
            body = ast.parse(stub.read()).body
        self.stub = defined(body)
        self.coroutines = {name[6:]: self.stub.pop(name) for name in list(self.stub) if name.startswith("_Async")}
        self.all = [ast.literal_eval(node.value) for node in body if ast.unparse(node).startswith("__all__ =")][0]

    def test_the_names_match(self):
        public = {name for name in dir(cfgstore) if not name.startswith("_")} | {"__version__"}
        self.assertEqual(set(self.stub), public)
        self.assertEqual(sorted(self.all), sorted(cfgstore.__all__))

    def test_signatures_are_the_same(self):
        self.assertEqual(parameters(self.stub["open"]), parameters(cfgstore.open))
        for name, node in self.stub.items():
            if not isinstance(node, ast.ClassDef):
                continue
            real = getattr(cfgstore, name)
            bases = [ast.unparse(base) for base in node.bases]
            if issubclass(real, Exception):
                self.assertEqual(bases, [base.__name__ for base in real.__bases__], name)
                continue
            members = defined(node.body)
            own = set(vars(real)) - INHERITED - {"__doc__", "__module__", "__repr__"}
            if bases == ["Reader"]:
                # These classes override some methods for speed, and the stub narrows the type of aio.
                own = own - set(vars(cfgstore.Reader)) | set(members) & {"aio"}
            self.assertEqual(set(members), own, name)
            for member, stub in members.items():
                with self.subTest(member=f"{name}.{member}"):
                    found = inspect.getattr_static(real, member)
                    is_property = any(ast.unparse(mark) == "property" for mark in stub.decorator_list)
                    self.assertEqual(is_property, inspect.isdatadescriptor(found))
                    if not is_property and not member.startswith("__"):
                        self.assertEqual(parameters(stub), parameters(found))
                    if not member.startswith("__"):
                        self.assertTrue(found.__doc__, "no docstring")

    def test_a_coroutine_has_the_signature_of_its_method(self):
        for name, node in self.coroutines.items():
            methods = defined(self.stub[name].body)
            for member, coroutine in defined(node.body).items():
                with self.subTest(member=f"{name}.{member}"):
                    self.assertEqual(ast.unparse(coroutine), ast.unparse(methods[member]).replace("def ", "async def "))

    def test_everything_is_documented(self):
        for name, node in self.stub.items():
            if not isinstance(node, ast.AnnAssign):
                self.assertTrue(inspect.getdoc(getattr(cfgstore, name)), name)


class StableAbi(unittest.TestCase):
    def test_the_module_needs_nothing_that_python_3_10_added(self):
        listed = subprocess.run(["nm", "-D", "-u", cfgstore.__file__], capture_output=True, text=True, check=True)
        needed = set(listed.stdout.split())
        self.assertIn("PyType_FromSpec", needed)
        added = {"Py_NewRef", "Py_XNewRef", "_Py_IncRef", "_Py_DecRef", "Py_Is", "Py_IsNone", "PyModule_AddObjectRef"}
        added |= {"PyIter_Send", "PyAIter_Check", "PyGC_Enable", "PyGC_Disable", "PyErr_SetInterruptEx"}
        self.assertEqual(needed & added, set())

    def test_every_form_of_a_read_has_the_same_meaning(self):
        with cfgstore.open("embedded:" + new_directory(self)) as config:
            config.put("k", [1])
            computed = {"".join(["fro", "zen"]): True}
            frozen = [config.get("k", frozen=True), config.get("k", 0, frozen=True), config.get("k", **computed)]
            self.assertEqual(frozen + [config.get(frozen=True, key="k")], [(1,)] * 4)
            self.assertEqual([config.get("k", frozen=False), config.get(key="k")], [[1]] * 2)
            defaults = [config.get("x", 7), config.get("x", default=7), config.get_bytes("x", default=7)]
            self.assertEqual(defaults + [config.get_bytes("x", 7), config.has(key="k")], [7, 7, 7, 7, True])
            for wrong in [
                config.get,
                lambda: config.get("k", 1, True),
                lambda: config.get("k", frozen=1),
                lambda: config.has("k", 1),
                lambda: config.get_bytes("k", frozen=True),
                lambda: cfgstore.Client.get("not a client", "k"),
            ]:
                self.assertRaises(TypeError, wrong)
