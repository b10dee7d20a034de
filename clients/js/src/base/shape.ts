/**
 * Validates the fields of a response, so that a malformed response fails immediately instead of causing an
 * `undefined` much later.
 */
import { JangadaError } from "./errors.ts";

type Kind<Value> = Value extends string
  ? "string"
  : Value extends number
    ? "number"
    : (Value extends boolean ? "boolean" : "object" | "array") | "any";

/** The expected runtime type of each field of a response. Use `any` for a field that may be null. */
export type Shape<Result> = { readonly [Name in keyof Result]: Kind<Result[Name]> };

/**
 * Validates `value` against `shape` and returns it. Throws `bad_answer` if a field is missing or has the
 * wrong type.
 */
export function shaped<Result extends object>(
  value: unknown,
  shape: NoInfer<Partial<Shape<Result>>>,
): Result {
  if (hasShape<Result>(value, shape)) return value;
  throw new JangadaError("bad_answer", "the response is not what a Jangada node sends");
}

function hasShape<Result extends object>(value: unknown, shape: Partial<Shape<Result>>): value is Result {
  if (typeof value !== "object" || value === null) return false;
  const fields: Readonly<Record<string, unknown>> = { ...value };
  return Object.entries(shape).every(([name, kind]) =>
    kind === "array"
      ? Array.isArray(fields[name])
      : name in fields && (kind === "any" || typeof fields[name] === kind),
  );
}
