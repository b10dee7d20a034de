/** zod describes every bad item of a list, with about a kilobyte each, and a refusal names only the first. */
import * as z from "zod";

/** `value` with each list cut after its first bad item; `value` itself if none was cut. Nothing is changed in place. */
export function upToFirstFault(schema: z.core.$ZodType, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (schema instanceof z.ZodArray) return Array.isArray(value) ? ofList(schema, value) : value;
  if (schema instanceof z.ZodObject) return ofObject(schema, value as Record<string, unknown>);
  return partsOf(schema).reduce<unknown>((cut, part) => upToFirstFault(part, cut), value);
}

/** The schemas that judge the same value. */
function partsOf(schema: z.core.$ZodType): readonly z.core.$ZodType[] {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault)
    return [schema.unwrap()];
  if (schema instanceof z.ZodPipe) return [schema.in, schema.out];
  return schema instanceof z.ZodUnion ? schema.options : [];
}

function ofList({ element }: z.ZodArray, list: readonly unknown[]): readonly unknown[] {
  for (const [at, item] of list.entries()) {
    const cut = upToFirstFault(element, item);
    if (!z.safeParse(element, cut).success) return [...list.slice(0, at), cut];
  }
  return list;
}

function ofObject({ shape }: z.ZodObject, fields: Record<string, unknown>): Record<string, unknown> {
  let result = fields;
  for (const name in shape) {
    const cut = upToFirstFault(shape[name], fields[name]);
    if (cut !== fields[name]) result = { ...result, [name]: cut };
  }
  return result;
}
