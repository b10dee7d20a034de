/** The JSON body of a management request. */
import type { FastifyRequest } from "fastify";
import type * as z from "zod";
import { asError } from "../../../common/errors.js";
import { JangadaError } from "../../errors.js";

const CHARSET = /;\s*charset="?([\w-]+)/i;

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
 * Throws `unsupported_media_type`, or `invalid_request` naming the first wrong field.
 */
export function bodyOf<Shape>(request: FastifyRequest, shape: z.ZodType<Shape>): Shape {
  const type = request.headers["content-type"] ?? "";
  const text = textOf(request.body, type);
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
  const issue = parsed.error.issues[0];
  const where = issue === undefined || issue.path.length === 0 ? "the body" : issue.path.join(".");
  throw new JangadaError("invalid_request", `${where}: ${issue?.message ?? "not valid"}`);
}

export function hasBody({ body }: FastifyRequest): boolean {
  return Buffer.isBuffer(body) && body.length > 0;
}
