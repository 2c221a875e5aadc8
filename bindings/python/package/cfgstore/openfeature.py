"""A provider for OpenFeature, which needs the package openfeature-sdk.

api.set_provider(CfgstoreProvider(cfgstore.open(prefix="/shop/")))
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import ErrorCode
from openfeature.flag_evaluation import FlagResolutionDetails, FlagValueType, Reason
from openfeature.provider import AbstractProvider, Metadata

from cfgstore import Reader


class CfgstoreProvider(AbstractProvider):
    """Evaluates the flags of a client or a view. It does not close that."""

    def __init__(self, reader: Reader) -> None:
        super().__init__()
        self._reader = reader

    def get_metadata(self) -> Metadata:
        return Metadata(name="cfgstore")

    def resolve_boolean_details(
        self, flag_key: str, default_value: bool, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[bool]:
        return self._resolve(flag_key, default_value, False, evaluation_context)

    def resolve_string_details(
        self, flag_key: str, default_value: str, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[str]:
        return self._resolve(flag_key, default_value, "", evaluation_context)

    def resolve_integer_details(
        self, flag_key: str, default_value: int, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[int]:
        return self._resolve(flag_key, default_value, 0, evaluation_context)

    def resolve_float_details(
        self, flag_key: str, default_value: float, evaluation_context: EvaluationContext | None = None
    ) -> FlagResolutionDetails[float]:
        return self._resolve(flag_key, default_value, 0.0, evaluation_context)

    def resolve_object_details(
        self,
        flag_key: str,
        default_value: Sequence[FlagValueType] | Mapping[str, FlagValueType],
        evaluation_context: EvaluationContext | None = None,
    ) -> FlagResolutionDetails[Sequence[FlagValueType] | Mapping[str, FlagValueType]]:
        return self._resolve(flag_key, default_value, {}, evaluation_context)

    def _resolve(
        self, name: str, default: Any, of_type: object, context: EvaluationContext | None
    ) -> FlagResolutionDetails[Any]:
        # The method names the type, because a float's default may be an int.
        attributes: dict[str, object] = {}
        if context is not None:
            for key, value in context.attributes.items():
                # flagd compares a time as milliseconds.
                attributes[key] = value.timestamp() * 1000 if isinstance(value, datetime) else value
            if context.targeting_key is not None:
                attributes["targetingKey"] = context.targeting_key
        details = self._reader.flag_details(name, of_type, attributes)
        return FlagResolutionDetails(
            value=default if details.variant is None else details.value,
            variant=details.variant,
            reason=Reason(details.reason),
            error_code=ErrorCode(details.error) if details.error else None,
            error_message=details.message,
        )
