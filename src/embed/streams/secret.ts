/** Provides the secret with which an app signs its SSE event ids. */
import type { Jangada } from "jangada";
import { OLD_STREAM_KEY_TOPIC } from "../../base/topic-names/topic-name.ts";
import { BrokerError } from "../broker.ts";
import { BROKER_TIMEOUT_MS, isJangadaError } from "./failures.ts";
import { rawStreamsOf } from "./upstream.ts";

const SECRET_LENGTH_MIN = 32;
/**
 * How long an app caches the secret that signs SSE event ids, before reading it from the broker again. The
 * cache expires so that all instances of the app switch to the new secret if the stored one is replaced.
 */
const SECRET_CACHE_MS = 10_000;

const isSecret = (text: unknown): boolean => typeof text === "string" && text.length >= SECRET_LENGTH_MIN;

/**
 * Throws `BrokerError` with code `invalid_option` if `secret` is given but is not a sufficiently long string.
 */
export function checkSecret(secret: unknown): void {
  if (secret !== undefined && !isSecret(secret))
    throw new BrokerError(
      "invalid_option",
      `option secret: must be text of ${SECRET_LENGTH_MIN} characters or more`,
    );
}

interface CachedSecret {
  readonly secret: Promise<string>;
  readonly tag: string;
  readonly atMs: number;
}

const readings = new WeakMap<Jangada, CachedSecret>();

/**
 * Returns the signing secret stored in the broker, through a short-lived cache. A burst of subscribers, as
 * after an app restart, shares one request. Failures are not cached. `tag` is that of the broker's event
 * ids. It changes when the broker's data is replaced, which makes the cached secret obsolete.
 */
export function storedSecret(client: Jangada, tag: string): Promise<string> {
  const last = readings.get(client);
  if (last?.tag === tag && performance.now() - last.atMs < SECRET_CACHE_MS) return last.secret;
  const secret = readSecret(client, AbortSignal.timeout(BROKER_TIMEOUT_MS));
  readings.set(client, { secret, tag, atMs: performance.now() });
  secret.catch(() => readings.delete(client));
  return secret;
}

/** The remedies for the errors that a later attempt would get again. */
const REMEDIES: Readonly<Record<string, string>> = {
  not_authorized: `grant the app's user read and write on ${OLD_STREAM_KEY_TOPIC}`,
  not_found: "upgrade the nodes before the app",
};

/** Asks the broker for the signing secret, which it creates if there is none. */
async function readSecret(client: Jangada, signal: AbortSignal): Promise<string> {
  try {
    return await rawStreamsOf(client).key(signal);
  } catch (cause) {
    if (!isJangadaError(cause) || !Object.hasOwn(REMEDIES, cause.code)) throw cause;
    throw new Error(
      `streams cannot get their secret from the broker (${cause.code}): ${REMEDIES[cause.code]}, or give the option secret`,
      { cause },
    );
  }
}
