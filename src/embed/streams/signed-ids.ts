/**
 * The event ids that browsers get. A node's own ids can be guessed, so a reader could name an earlier one and get a past that its
 * route does not show. These carry a signature, which holds for one route and one set of filters.
 */
import { createHmac, randomBytes } from "node:crypto";
import type { Jangada } from "jangada";
import { isSameSecret } from "../../base/runtime/same-secret.js";
import { BrokerError } from "../broker.js";
import { isJangadaError, PATIENCE_MS } from "./failures.js";

/** Its retained message is the secret of apps that give none. */
export const SECRET_TOPIC = "jangada/fastify/secret";
const SECRET_LENGTH_MIN = 32;
/** It is read again after this time, so that all instances of an app agree even after it was removed. */
const KEPT_MS = 10_000;
/** 96 bits. */
const SIGNATURE_LENGTH = 16;

export class SignedIds {
  readonly #key: Buffer;

  constructor(secret: string, route: string | undefined, filters: readonly string[]) {
    const scope = JSON.stringify(["jangada event id", route, [...new Set(filters)].sort()]);
    this.#key = createHmac("sha256", secret).update(scope).digest();
  }

  idOf(cursor: string): string {
    const signature = createHmac("sha256", this.#key).update(cursor).digest("base64url");
    return `${cursor}.${signature.slice(0, SIGNATURE_LENGTH)}`;
  }

  /** `undefined` unless `idOf` has made the id. */
  cursorOf(id: string): string | undefined {
    const cursor = id.slice(0, -SIGNATURE_LENGTH - 1);
    return isSameSecret(Buffer.from(id), Buffer.from(this.idOf(cursor))) ? cursor : undefined;
  }
}

const isSecret = (text: unknown): boolean => typeof text === "string" && text.length >= SECRET_LENGTH_MIN;

/** Throws `BrokerError` `invalid_option`. */
export function checkSecret(secret: unknown): void {
  if (secret !== undefined && !isSecret(secret))
    throw new BrokerError(
      "invalid_option",
      `option secret: must be text of ${SECRET_LENGTH_MIN} characters or more`,
    );
}

const readings = new WeakMap<Jangada, { readonly secret: Promise<string>; readonly atMs: number }>();

/** Readers that come together, as after a restart of the app, share one request. A failure is not kept. */
export function keptSecret(client: Jangada): Promise<string> {
  const last = readings.get(client);
  if (last !== undefined && performance.now() - last.atMs < KEPT_MS) return last.secret;
  const secret = readSecret(client, AbortSignal.timeout(PATIENCE_MS));
  readings.set(client, { secret, atMs: performance.now() });
  secret.catch(() => readings.delete(client));
  return secret;
}

/** Makes the secret if there is none. */
async function readSecret(client: Jangada, signal: AbortSignal): Promise<string> {
  const read = async (): Promise<string> => {
    const fresh = (kept: unknown) => (isSecret(kept) ? undefined : randomBytes(32).toString("base64url"));
    return String((await client.update(SECRET_TOPIC, fresh, { signal })).value);
  };
  try {
    return await read();
  } catch (cause) {
    if (!isJangadaError(cause)) throw cause;
    if (cause.code === "topic_not_found") {
      // Another stream may be faster. Any other failure shows in the second read.
      await client.topics.create(SECRET_TOPIC, {}, { signal }).catch(() => undefined);
      return await read();
    }
    if (cause.code !== "not_authorized" && cause.code !== "invalid_request") throw cause;
    throw new Error(
      `streams cannot keep their secret in the topic ${SECRET_TOPIC} (${cause.code}): give the option secret`,
      { cause },
    );
  }
}
