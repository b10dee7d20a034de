/**
 * Limits the memory used to validate large arrays. Zod spends about a kilobyte describing each invalid item,
 * but an error response reports only the first.
 */
import * as z from "zod";
import { isSmallJson } from "../../../../common/json-size.ts";

/** An item of up to this length has too few values to need shortening itself. */
const SMALL_ITEM_LENGTH = 1_024;

/**
 * Shortens the arrays inside `value` to end at its first item that violates `schema`, so that validation
 * produces few errors. Returns a copy, or `value` itself if all items are valid.
 */
export function upToFirstFault(schema: z.core.$ZodType, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (schema instanceof z.ZodArray) return Array.isArray(value) ? ofList(schema, value) : value;
  if (schema instanceof z.ZodObject) return ofObject(schema, value as Record<string, unknown>);
  return partsOf(schema).reduce<unknown>((cut, part) => upToFirstFault(part, cut), value);
}

/** Returns the inner schemas of a wrapper, pipe or union schema. */
function partsOf(schema: z.core.$ZodType): readonly z.core.$ZodType[] {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault)
    return [schema.unwrap()];
  if (schema instanceof z.ZodPipe) return [schema.in, schema.out];
  return schema instanceof z.ZodUnion ? schema.options : [];
}

function ofList({ element }: z.ZodArray, list: readonly unknown[]): readonly unknown[] {
  for (const [at, item] of list.entries()) {
    const cut = isSmallJson(item, SMALL_ITEM_LENGTH) ? item : upToFirstFault(element, item);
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
