/** The keys behind a JWKS address, fetched when tokens need them. Unlike jose's own key set, it outlasts an outage and bounds the answer. */
import { asError } from "../../common/errors.js";
import { loginLimits } from "../limits/login.js";
import type { Clock } from "../runtime/clock.js";
import { isRecord, type TokenKey, usableKeys } from "./token-keys.js";

const { issuerKeysMax, jwksBytesMax, jwksFreshMs, jwksOutageMs, jwksPauseMs, jwksTimeoutMs } = loginLimits;
const NEVER = Number.NEGATIVE_INFINITY;

export interface JwksOptions {
  readonly url: string;
  readonly algorithms: readonly string[];
  readonly clock: Clock;
  onFailure(reason: string): void;
}

export class Jwks {
  readonly #options: JwksOptions;
  #keys: readonly TokenKey[] = [];
  #fetching: Promise<void> | null = null;
  #fetchedAtMs = NEVER;
  #failedAtMs = NEVER;
  #missedAtMs = NEVER;

  constructor(options: JwksOptions) {
    this.#options = options;
  }

  /** A key stays the same object for as long as the issuer lists it. */
  get keys(): readonly TokenKey[] {
    return this.#ageMs(this.#fetchedAtMs) < jwksOutageMs ? this.#keys : [];
  }

  get isDown(): boolean {
    return this.#failedAtMs !== NEVER;
  }

  /** Fetches the keys if they are old. Gives a promise if the login has to wait for that, which in a known outage it does not. */
  refresh(): Promise<void> | null {
    if (this.#ageMs(this.#fetchedAtMs) < jwksFreshMs) return null;
    const fetching = this.#fetch();
    return this.#ageMs(this.#failedAtMs) < jwksFreshMs ? null : fetching;
  }

  /** For a token that fits no key: the issuer may have a new one. */
  lookAgain(): Promise<void> | null {
    if (this.#ageMs(this.#missedAtMs) < jwksPauseMs) return this.#fetching;
    this.#missedAtMs = this.#options.clock.monotonicMs();
    return this.#fetch();
  }

  #ageMs(atMs: number): number {
    return this.#options.clock.monotonicMs() - atMs;
  }

  #fetch(): Promise<void> | null {
    if (this.#ageMs(this.#failedAtMs) >= jwksPauseMs) this.#fetching ??= this.#load();
    return this.#fetching;
  }

  async #load(): Promise<void> {
    const { url, algorithms, clock, onFailure } = this.#options;
    const late = new AbortController();
    const cancel = clock.after(jwksTimeoutMs, () =>
      late.abort(new Error(`no answer within ${jwksTimeoutMs / 1_000} s`)),
    );
    try {
      const fetched = usableKeys(keysOfBody(await download(url, late.signal)), algorithms);
      const known = new Map(this.#keys.map((key) => [JSON.stringify(key.jwk), key]));
      this.#keys = fetched.map((key) => known.get(JSON.stringify(key.jwk)) ?? key);
      this.#fetchedAtMs = clock.monotonicMs();
      this.#failedAtMs = NEVER;
    } catch (thrown) {
      this.#failedAtMs = clock.monotonicMs();
      const cause: NodeJS.ErrnoException = asError(asError(thrown).cause ?? thrown);
      onFailure(cause.message || String(cause.code));
    } finally {
      cancel();
      this.#fetching = null;
    }
  }
}

async function download(url: string, signal: AbortSignal): Promise<Buffer> {
  // A redirect could lead to plain HTTP, or to a host that the administrator did not name.
  const headers = { accept: "application/json, application/jwk-set+json" };
  const { status, body } = await fetch(url, { signal, redirect: "manual", headers });
  if (status !== 200 || body === null) {
    await body?.cancel();
    throw new Error(
      status >= 300 && status < 400 ? "the address redirects; give the final one" : `status ${status}`,
    );
  }
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > jwksBytesMax) throw new Error(`the answer has more than ${jwksBytesMax} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function keysOfBody(body: Buffer): unknown[] {
  let parsed: unknown;
  try {
    parsed = JSON.parse(new TextDecoder().decode(body));
  } catch {
    throw new Error("the answer is not JSON");
  }
  const keys = isRecord(parsed) ? parsed["keys"] : null;
  if (!Array.isArray(keys)) throw new Error('the answer has no list of "keys"');
  if (keys.length > issuerKeysMax) throw new Error(`the answer has more than ${issuerKeysMax} keys`);
  return keys;
}
