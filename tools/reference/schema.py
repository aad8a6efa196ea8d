"""Describes a JSON schema in words. CRDs and the chart's values both have one."""

from typing import Any

from reference.markdown import code, codes

Schema = dict[str, Any]


def type_name(schema: Schema) -> str:
    if "enum" in schema:
        return codes(schema["enum"])
    if "const" in schema:
        return code(schema["const"])
    if alternatives := schema.get("oneOf") or schema.get("anyOf"):
        return " or ".join(type_name(alternative) for alternative in alternatives)
    if schema.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "pattern" in schema and "type" not in schema:
        return "number or string"
    kind = schema.get("type", "any")
    if isinstance(kind, list):
        return " or ".join(kind)
    if kind == "array":
        return f"list of {type_name(schema['items'])}" if "items" in schema else "list"
    if isinstance(values := schema.get("additionalProperties"), dict):
        return f"map of {type_name(values)}"
    return "timestamp" if schema.get("format") == "date-time" else str(kind)
