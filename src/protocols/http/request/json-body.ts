/** Parses and validates the JSON body of a management route. */
import { isAscii } from "node:buffer";
import type { FastifyRequest } from "fastify";
import * as z from "zod";
import { asError } from "../../../../common/errors.js";
import { invalid, JangadaError } from "../../../base/errors.js";
import { bodyHeapBytes, type JsonSize, limits, VALUES_PER_ENTRY } from "../../../base/limits/limits.js";
import { upToFirstFault } from "./first-fault.js";

/** The deepest body that a route takes, an issuer's keys within the access document, has six levels. */
const DEPTH_MAX = 32;
/** No object that a route takes has twenty fields, and an object of a million takes seconds to build. */
const FIELDS_MAX = 1_000;

function refuse(fault: string): never {
  throw invalid(`the JSON ${fault}`);
}

/** How many objects a body may have, with `VALUES_PER_ENTRY` values for each, and the refusal of more. */
export interface EntryLimit {
  readonly max: number;
  refusal(): JangadaError;
}

/** `reason` follows the numbers in the refusal. */
export function entryLimit(max: number, reason: string): EntryLimit {
  const detail = `the JSON has more than ${max} objects or ${max * VALUES_PER_ENTRY} values, ${reason}`;
  return { max, refusal: () => invalid(detail) };
}

const USUAL_ENTRIES = entryLimit(limits.bodyEntriesMax, "more than this route has a use for");

/**
 * Measures JSON before it is parsed: as objects, `{},{},...` takes twenty times the room of its text, and nested lists
 * fifty times. Throws `invalid_request` for a text that is nested too deeply, and the limit's refusal for too many entries. It
 * need not be valid JSON.
 */
export function assertParsable(text: string, entries: EntryLimit = USUAL_ENTRIES): JsonSize {
  const valuesMax = entries.max * VALUES_PER_ENTRY;
  /** The fields so far of the innermost open object or list, and of those around it. */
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

/** The place of the quote that closes the one at `start`, or else the end of the text. */
function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === "\\") backslashes += 1;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}

/** A complaint quotes the unknown fields, which may be most of the body. */
const COMPLAINT_LENGTH_MAX = 300;
const CHARSET = /;\s*charset="?([\w-]+)/i;

/** With fewer values, a complaint about each is harmless. */
const MANY_VALUES = 256;

/** Whether a request has a body that only routes with a limit of their own take. */
export function isLarge(body: unknown): body is Buffer {
  return Buffer.isBuffer(body) && body.length > limits.managementBodyBytesMax;
}

function assertRoom(neededBytes: number, spareBytes: number): void {
  if (neededBytes <= spareBytes) return;
  const mib = (bytes: number): number => Math.ceil(bytes / 2 ** 20);
  throw new JangadaError(
    "payload_too_large",
    `this body needs at least ${mib(neededBytes)} MiB of heap, and the node has ${mib(spareBytes)} MiB to spare: send less, or raise --max-old-space-size`,
  );
}

export interface BodyLimits {
  readonly entries: EntryLimit | undefined;
  /** Asked only for a large body. */
  readonly spareHeapBytes: (() => number) | undefined;
}

/** Decodes UTF-8 (RFC 8259, 8.1) or the declared charset, strictly: replacement characters would change a name. */
function textOf(body: unknown, type: string): string {
  if (!Buffer.isBuffer(body)) return "";
  try {
    return new TextDecoder(CHARSET.exec(type)?.[1] ?? "utf-8", { fatal: true }).decode(body);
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
  // One character beyond Latin-1 gives all of a string two bytes each.
  const textBytes = isLarge(body) ? (isAscii(body) ? 1 : 2) * body.length : 0;
  assertRoom(textBytes, spareBytes);
  const text = textOf(body, type);
  const size = assertParsable(text, entries);
  assertRoom(textBytes + bodyHeapBytes(size), spareBytes);
  try {
    return { json: JSON.parse(text), size };
  } catch (error) {
    if (type !== "" && !/^application\/json\s*(?:;|$)/i.test(type))
      throw new JangadaError("unsupported_media_type", "this route takes application/json");
    throw invalid(`the body is not JSON: ${asError(error).message}`);
  }
}

/**
 * Parses and validates a JSON body. Valid JSON is accepted under any content type, since `curl -d` declares a form.
 * An optional shape takes an empty body. Throws `unsupported_media_type`, or `invalid_request` naming the first wrong field.
 */
export function bodyOf<Shape>(
  request: FastifyRequest,
  shape: z.ZodType<Shape>,
  within: BodyLimits,
): Shape | undefined {
  const isEmpty = !Buffer.isBuffer(request.body) || request.body.length === 0;
  if (isEmpty && shape instanceof z.ZodOptional) return undefined;
  const { json, size } = jsonOf(request, within);
  const cut = size.values > MANY_VALUES ? upToFirstFault(shape, json) : json;
  let parsed = shape.safeParse(cut);
  // An item that one option of a union refuses may suit another.
  if (parsed.success && cut !== json) parsed = shape.safeParse(json);
  if (parsed.success) return parsed.data;
  const { issues } = parsed.error;
  // A misspelled field is also a missing one, and its spelling is the cause.
  const holder = issues[0]?.path.slice(0, -1).join(".");
  const issue =
    issues.find(({ code, path }) => code === "unrecognized_keys" && path.join(".") === holder) ?? issues[0];
  const where = issue === undefined || issue.path.length === 0 ? "the body" : issue.path.join(".");
  throw invalid(`${where}: ${issue?.message.slice(0, COMPLAINT_LENGTH_MAX) ?? "not valid"}`);
}
