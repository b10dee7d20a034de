/** Parses and validates the JSON body of a management route. */
import { isAscii } from "node:buffer";
import type { FastifyRequest } from "fastify";
import * as z from "zod";
import { asError } from "../../../../common/errors.ts";
import { endOfString } from "../../../../common/json-text.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { bodyHeapBytes, type JsonSize, limits, VALUES_PER_ENTRY } from "../../../base/limits/limits.ts";
import { strictDecoder } from "../../../config/encoding.ts";
import { upToFirstFault } from "./first-fault.ts";

/**
 * The maximum nesting depth of a JSON request body. The deepest valid body, an import of the access rules,
 * has only six levels.
 */
const DEPTH_MAX = 32;
/**
 * The maximum number of fields in one JSON object. Valid objects have at most a few dozen, and parsing an
 * object with a million takes seconds.
 */
const FIELDS_MAX = 1_000;

function refuse(fault: string): never {
  throw invalid(`the JSON ${fault}`);
}

/**
 * A limit on how much a JSON request body may contain: `max` objects, and `max * VALUES_PER_ENTRY` values of
 * any type. `refusal` creates the error for a body that has more.
 */
export interface EntryLimit {
  readonly max: number;
  refusal(): JangadaError;
}

/** Creates a limit of `max` objects per JSON body. `reason` is appended to the error message. */
export function entryLimit(max: number, reason: string): EntryLimit {
  const detail = `the JSON has more than ${max} objects or ${max * VALUES_PER_ENTRY} values, ${reason}`;
  return { max, refusal: () => invalid(detail) };
}

const USUAL_ENTRIES = entryLimit(limits.bodyEntriesMax, "more than this route has a use for");

/**
 * Checks that JSON text is safe to parse, and returns its size. Parsing can exhaust the memory: `{},{},...`
 * takes twenty times the size of the text, and nested arrays fifty times.
 *
 * Throws `invalid_request` if the text is nested too deeply, and `entries.refusal()` if it has too many
 * objects or values. The text need not be valid JSON.
 */
export function assertParsable(text: string, entries: EntryLimit = USUAL_ENTRIES): JsonSize {
  const valuesMax = entries.max * VALUES_PER_ENTRY;
  /**
   * The number of fields found so far in the JSON object that is being scanned. `outer` is the stack of these
   * counts for the objects and arrays around it.
   */
  let fields = 0;
  const outer: number[] = [];
  let objects = 0;
  let values = 0;
  let characters = 0;
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at];
    if (character === '"') {
      const end = endOfString(text, at);
      characters += end - at - 1;
      at = end;
    } else if (character === ",") values += 1;
    else if (character === ":") fields += 1;
    else if (character === "}" || character === "]") fields = outer.pop() ?? 0;
    else if (character === "{" || character === "[") {
      if (outer.push(fields) > DEPTH_MAX) refuse(`is nested more than ${DEPTH_MAX} levels deep`);
      fields = 0;
      values += 1;
      if (character === "{") objects += 1;
    }
    if (fields > FIELDS_MAX) refuse(`has an object with more than ${FIELDS_MAX} fields`);
    if (objects > entries.max || values > valuesMax) throw entries.refusal();
  }
  return { objects, values, characters };
}

/**
 * The length to which a validation error message is truncated. The message quotes the request's unknown field
 * names, so it could otherwise be nearly as long as the request body.
 */
const ERROR_LENGTH_MAX = 300;
const CHARSET = /;\s*charset="?([\w-]+)/i;

/**
 * In a request body with more JSON values than this, each array is validated only up to its first invalid
 * item. Zod creates an error object for every invalid item, which is affordable only for a small body.
 */
const MANY_VALUES = 256;

/**
 * Returns whether a body exceeds the default size limit, which is possible only on routes that declare a
 * higher one.
 */
export function isLarge(body: unknown): body is Buffer {
  return Buffer.isBuffer(body) && body.length > limits.managementBodyBytesMax;
}

function assertHeapCapacity(neededBytes: number, spareBytes: number): void {
  if (neededBytes <= spareBytes) return;
  const mib = (bytes: number): number => Math.ceil(bytes / 2 ** 20);
  throw new JangadaError(
    "payload_too_large",
    `this body needs at least ${mib(neededBytes)} MiB of heap, and the node has ${mib(spareBytes)} MiB to spare: send less, or raise --max-old-space-size`,
  );
}

export interface BodyLimits {
  readonly entries: EntryLimit | undefined;
  /**
   * Returns how many bytes of JavaScript heap are free for parsing a JSON request body. It is called only for
   * a body above the default size limit.
   */
  readonly spareHeapBytes: (() => number) | undefined;
}

/**
 * Decodes a body as UTF-8 (RFC 8259, 8.1) or its declared charset. Throws on invalid bytes, because
 * replacement characters would silently change names in it.
 */
function textOf(body: unknown, type: string): string {
  if (!Buffer.isBuffer(body)) return "";
  try {
    return strictDecoder(CHARSET.exec(type)?.[1] ?? "utf-8").decode(body);
  } catch {
    throw invalid("the body is not UTF-8: send it so, or name its charset");
  }
}

function jsonOf(
  { body, headers }: FastifyRequest,
  { entries, spareHeapBytes }: BodyLimits,
): { readonly json: unknown; readonly size: JsonSize } {
  const type = headers["content-type"] ?? "";
  const spareBytes = (isLarge(body) ? spareHeapBytes?.() : undefined) ?? Number.POSITIVE_INFINITY;
  // Estimate how much heap the body takes as a string. Assume two bytes per character unless the body is
  // ASCII. V8 uses two bytes for every character of a string if any one of them is outside Latin-1.
  const textBytes = isLarge(body) ? (isAscii(body) ? 1 : 2) * body.length : 0;
  assertHeapCapacity(textBytes, spareBytes);
  const text = textOf(body, type);
  const size = assertParsable(text, entries);
  assertHeapCapacity(textBytes + bodyHeapBytes(size), spareBytes);
  try {
    return { json: JSON.parse(text), size };
  } catch (error) {
    if (type !== "" && !/^application\/json\s*(?:;|$)/i.test(type))
      throw new JangadaError("unsupported_media_type", "this route takes application/json");
    throw invalid(`the body is not JSON: ${asError(error).message}`);
  }
}

/**
 * Parses and validates a JSON body. Valid JSON is accepted under any content type, because `curl -d` declares
 * a form. An optional schema accepts an empty body. Throws `unsupported_media_type`, or `invalid_request`
 * naming the first invalid field.
 */
export function parseJsonBody<Shape>(
  request: FastifyRequest,
  shape: z.ZodType<Shape>,
  within: BodyLimits,
): Shape | undefined {
  const isEmpty = !Buffer.isBuffer(request.body) || request.body.length === 0;
  if (isEmpty && shape instanceof z.ZodOptional) return undefined;
  const { json, size } = jsonOf(request, within);
  const cut = size.values > MANY_VALUES ? upToFirstFault(shape, json) : json;
  let parsed = shape.safeParse(cut);
  // If only a shortened copy of the body (`cut`) has passed validation, validate the whole body too. To save
  // memory, the copy's arrays were cut off after the first item that looked invalid. That guess can be wrong
  // when the schema allows several alternatives.
  if (parsed.success && cut !== json) parsed = shape.safeParse(json);
  if (parsed.success) return parsed.data;
  const { issues } = parsed.error;
  // Prefer to report an unrecognized field, because a misspelling also causes a less helpful "missing field"
  // error.
  const holder = issues[0]?.path.slice(0, -1).join(".");
  const issue =
    issues.find(({ code, path }) => code === "unrecognized_keys" && path.join(".") === holder) ?? issues[0];
  const where = issue === undefined || issue.path.length === 0 ? "the body" : issue.path.join(".");
  throw invalid(`${where}: ${issue?.message.slice(0, ERROR_LENGTH_MAX) ?? "not valid"}`);
}
