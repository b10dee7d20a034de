/** Parses and validates the JSON body of a management route. */
import type { FastifyRequest } from "fastify";
import * as z from "zod";
import { asError } from "../../../../common/errors.js";
import { JangadaError } from "../../../errors.js";
import { documentEntriesMax, VALUES_PER_ENTRY } from "../../../limits/limits.js";
import { givenMemory } from "../../../runtime/given-memory.js";

/** The deepest body that a route takes, an issuer's keys within the access document, has six levels. */
const DEPTH_MAX = 32;
/** No object that a route takes has twenty fields, and an object of a million takes seconds to build. */
const FIELDS_MAX = 1_000;

function refuse(fault: string): never {
  throw new JangadaError("invalid_request", `the JSON ${fault}`);
}

/**
 * Measures JSON before it is parsed: as objects, `{},{},...` takes twenty times the room of its text, and nested lists
 * fifty times. Throws `invalid_request` for a text that is nested too deeply or has more than `entriesMax` objects. It
 * need not be valid JSON.
 */
export function assertParsable(text: string, entriesMax: number): void {
  const valuesMax = entriesMax * VALUES_PER_ENTRY;
  /** The fields so far of the innermost open object or list, and of those around it. */
  let fields = 0;
  const outer: number[] = [];
  let [objects, values] = [0, 0];
  let isInString = false;
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at];
    if (character === '"') isInString = !isInString;
    else if (isInString) at += character === "\\" ? 1 : 0;
    else if (character === ",") values += 1;
    else if (character === ":") fields += 1;
    else if (character === "}" || character === "]") fields = outer.pop() ?? 0;
    else if (character === "{" || character === "[") {
      if (outer.push(fields) > DEPTH_MAX) refuse(`is nested more than ${DEPTH_MAX} levels deep`);
      fields = 0;
      values += 1;
      if (character === "{") objects += 1;
    }
    if (fields > FIELDS_MAX) refuse(`has an object with more than ${FIELDS_MAX} fields`);
    if (objects > entriesMax || values > valuesMax)
      refuse(
        `has more than ${entriesMax} objects or ${valuesMax} values, the most that this node's heap holds; --max-old-space-size raises the limit`,
      );
  }
}

/** A complaint quotes the unknown fields, which may be most of the body. */
const COMPLAINT_LENGTH_MAX = 300;
const CHARSET = /;\s*charset="?([\w-]+)/i;

/** Found once: it takes a read of the container's limit, and every acknowledgement has a body. */
let ownEntriesMax: number | undefined;

/** Decodes UTF-8 (RFC 8259, 8.1) or the declared charset, strictly: replacement characters would change a name. */
function textOf(body: unknown, type: string): string {
  if (!Buffer.isBuffer(body)) return "";
  try {
    return new TextDecoder(CHARSET.exec(type)?.[1] ?? "utf-8", { fatal: true }).decode(body);
  } catch {
    throw new JangadaError("invalid_request", "the body is not UTF-8: send it so, or name its charset");
  }
}

/**
 * Parses and validates a JSON body. Valid JSON is accepted under any content type, since `curl -d` declares a form.
 * An optional shape takes an empty body. Throws `unsupported_media_type`, or `invalid_request` naming the first wrong field.
 */
export function bodyOf<Shape>(request: FastifyRequest, shape: z.ZodType<Shape>): Shape | undefined {
  const isEmpty = !Buffer.isBuffer(request.body) || request.body.length === 0;
  if (isEmpty && shape instanceof z.ZodOptional) return undefined;
  const type = request.headers["content-type"] ?? "";
  const text = textOf(request.body, type);
  ownEntriesMax ??= documentEntriesMax(givenMemory());
  assertParsable(text, ownEntriesMax);
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (error) {
    if (type !== "" && !/^application\/json\s*(?:;|$)/i.test(type))
      throw new JangadaError("unsupported_media_type", "this route takes application/json");
    throw new JangadaError("invalid_request", `the body is not JSON: ${asError(error).message}`);
  }
  const parsed = shape.safeParse(json);
  if (parsed.success) return parsed.data;
  const { issues } = parsed.error;
  // A misspelled field is also a missing one, and its spelling is the cause.
  const holder = issues[0]?.path.slice(0, -1).join(".");
  const issue =
    issues.find(({ code, path }) => code === "unrecognized_keys" && path.join(".") === holder) ?? issues[0];
  const where = issue === undefined || issue.path.length === 0 ? "the body" : issue.path.join(".");
  throw new JangadaError(
    "invalid_request",
    `${where}: ${issue?.message.slice(0, COMPLAINT_LENGTH_MAX) ?? "not valid"}`,
  );
}
