/**
 * Validates the `Idempotency-Key` header, and derives the key and digest that are stored for deduplication.
 */
import { createHash } from "node:crypto";
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { RequestHead } from "./request-head.ts";

export const keyHeader = {
  "Idempotency-Key": z
    .string()
    .min(1)
    .max(limits.idempotencyKeyBytesMax)
    .optional()
    .describe(
      "A key for deduplicating retries. Repeating the same request with this key returns the original response.",
    ),
};

export const replayedHeader = {
  "Idempotent-Replayed": z
    .string()
    .describe("`true` if the request was recognized as a retry by its `Idempotency-Key`."),
};

export function checkedKey(request: RequestHead | IncomingMessage): string | undefined {
  const key = request.headers["idempotency-key"];
  if (key === undefined) return undefined;
  if (typeof key !== "string" || key.length === 0 || key.length > limits.idempotencyKeyBytesMax) {
    const bounds = `1 to ${limits.idempotencyKeyBytesMax} bytes`;
    throw invalid(`Idempotency-Key has ${bounds}`);
  }
  // Use `headersDistinct` to detect a repeated header. Node joins repeats with a comma, but a single key may
  // contain one too.
  const isJoined = key.includes(",") && "headersDistinct" in request;
  if (isJoined && request.headersDistinct["idempotency-key"]?.length !== 1) {
    throw invalid("Idempotency-Key is given once");
  }
  return key;
}

/**
 * Combines an idempotency key with the user's name, so that each user has separate keys. Otherwise a client
 * could send another user's key with a guessed payload, and learn from the response whether the guess was
 * right.
 *
 * Keys of unauthenticated clients are stored unchanged. All others start with a line feed, which no header
 * can contain, so the two kinds never collide.
 */
export function storedIdempotencyKey({ user }: Identity, key: string): string {
  return user === "" ? key : `\n${createHash("sha256").update(`${user}\n${key}`).digest("base64url")}`;
}

/**
 * Hashes a request's options and body. Two requests with the same idempotency key are duplicates if their
 * digests match.
 */
export function digestOf(options: readonly unknown[], body: Uint8Array): string {
  return createHash("sha256").update(JSON.stringify(options)).update("\n").update(body).digest("hex");
}
