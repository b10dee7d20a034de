import { brotliDecompressSync, unzipSync } from "node:zlib";
import { asError } from "../../../common/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { agentFor, readBody, roundTrip } from "../../base/runtime/http-request.ts";
import { urgentLookup } from "../../base/runtime/resolver.ts";
import { isRecord, type TokenKey, usableKeys } from "./token-keys.ts";

const { issuerKeysMax, jwksBytesMax, jwksFreshMs, jwksOutageMs, jwksPauseMs, jwksTimeoutMs } =
  authenticationLimits;
const NEVER = Number.NEGATIVE_INFINITY;
/**
 * The HTTP statuses that mean the issuer has no keys at the JWKS URL. Any other failure counts as an outage.
 */
const GONE_STATUSES = [404, 410];

export interface JwksOptions {
  readonly url: string;
  readonly algorithms: readonly string[];
  readonly clock: Clock;
  /** Returns false once the issuer has been removed or its settings have changed. */
  isInUse(): boolean;
  onFailure(reason: string): void;
  /**
   * Called when the JWT issuer may have removed signing keys from its JWKS. The listener should use
   * `hasWithdrawn` to find the clients that were authenticated with a removed key.
   */
  onWithdrawal(): void;
}

export class Jwks {
  readonly #options: JwksOptions;
  /** The issuer's signing keys, or `null` until they have been fetched for the first time. */
  #keys: readonly TokenKey[] | null = null;
  #fetching: Promise<void> | null = null;
  #fetchedAtMs = NEVER;
  #failedAtMs = NEVER;
  #missedAtMs = NEVER;
  #goneSinceMs: number | null = null;
  #cancelNext: Cancel | null = null;
  #isClosed = false;
  #failure: string | null = null;

  constructor(options: JwksOptions) {
    this.#options = options;
  }

  /**
   * The issuer's usable signing keys. Each key keeps its object identity for as long as the issuer lists it.
   */
  get keys(): readonly TokenKey[] {
    return this.#ageMs(this.#fetchedAtMs) < jwksOutageMs ? (this.#keys ?? []) : [];
  }

  /** Why the last fetch gave no usable key, or `null` if it gave one. */
  get failure(): string | null {
    return this.#failure;
  }

  get isDown(): boolean {
    return this.#failedAtMs !== NEVER;
  }

  /**
   * Returns whether the issuer has removed this key, which revokes the identities that it verified. An outage
   * of the issuer revokes nothing.
   */
  hasWithdrawn(keyId: string): boolean {
    return this.#keys?.every(({ id }) => id !== keyId) ?? false;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelNext?.();
  }

  /**
   * Fetches the keys if they are stale. Returns a promise if authentication must wait for the fetch. During a
   * known outage, it does not wait.
   */
  refresh(): Promise<void> | null {
    if (this.#ageMs(this.#fetchedAtMs) < jwksFreshMs) return null;
    const fetching = this.#fetch();
    return this.#ageMs(this.#failedAtMs) < jwksFreshMs ? null : fetching;
  }

  /**
   * Refetches the keys, subject to a rate limit, after a token matched none of them. The issuer may have a
   * new key.
   */
  recheckAccess(): Promise<void> | null {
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
    const { url, clock, onFailure } = this.#options;
    const late = new AbortController();
    const cancel = clock.after(jwksTimeoutMs, () =>
      late.abort(new Error(`no response within ${jwksTimeoutMs / 1_000} s`)),
    );
    try {
      const result = await download(new URL(url), late.signal);
      if (typeof result === "number") this.#takeGone(result);
      else this.#takeSet(keysOfBody(result));
    } catch (thrown) {
      this.#failedAtMs = clock.monotonicMs();
      const cause: NodeJS.ErrnoException = asError(late.signal.reason ?? thrown);
      this.#failure = cause.message || String(cause.code);
      onFailure(this.#failure);
    } finally {
      cancel();
      this.#fetching = null;
      this.#fetchLater();
    }
  }

  /**
   * Schedules the next periodic fetch of the JWT issuer's signing keys. Clients must be disconnected if the
   * issuer removes the key that signed their token. Fetching only at login would miss that while no new
   * client logs in.
   */
  #fetchLater(): void {
    const { clock, isInUse } = this.#options;
    this.#cancelNext?.();
    if (this.#isClosed) return;
    this.#cancelNext = clock.after(jwksFreshMs, () => {
      if (isInUse()) void this.#fetch();
    });
  }

  /**
   * Replaces the keys with a fetched key set. This happens even if none of its keys is usable, because the
   * set still shows that the old keys were removed.
   */
  #takeSet(listed: readonly unknown[]): void {
    const { algorithms, clock, onFailure } = this.#options;
    const { keys, problem } = usableKeys(listed.slice(0, issuerKeysMax), algorithms);
    this.#fetchedAtMs = clock.monotonicMs();
    this.#failedAtMs = NEVER;
    this.#goneSinceMs = null;
    this.#failure = problem;
    this.#replace(keys);
    if (problem !== null) onFailure(`${problem}; the issuer's tokens are refused`);
    else if (listed.length > issuerKeysMax)
      onFailure(`the response has more than ${issuerKeysMax} keys; the further ones are not used`);
  }

  /**
   * Handles a 404 or 410 from the JWKS URL. New tokens are rejected immediately. Open connections are closed
   * only if a later fetch confirms the status, because some proxies return 404 while the issuer restarts.
   */
  #takeGone(status: number): void {
    const { clock, onFailure } = this.#options;
    this.#failure = `status ${status}`;
    this.#fetchedAtMs = NEVER;
    this.#failedAtMs = clock.monotonicMs();
    this.#goneSinceMs ??= this.#failedAtMs;
    if (this.#ageMs(this.#goneSinceMs) >= jwksFreshMs) this.#replace([]);
    onFailure(`status ${status}; the issuer's tokens are refused until the address serves keys`);
  }

  #replace(keys: readonly TokenKey[]): void {
    const before = this.#keys;
    const known = new Map(before?.map((key) => [JSON.stringify(key.jwk), key]));
    this.#keys = keys.map((key) => known.get(JSON.stringify(key.jwk)) ?? key);
    // Recheck the connected clients if the JWT issuer has removed a signing key. Also recheck them after the
    // first successful fetch of the keys. Until then, this node may have accepted login cookies without
    // knowing whether the key behind them was still valid.
    if (before?.some(({ id }) => this.hasWithdrawn(id)) ?? true) this.#options.onWithdrawal();
  }
}

/** Downloads a JWKS. Returns the body, or the HTTP status if it is in `GONE_STATUSES`. */
async function download(url: URL, signal: AbortSignal): Promise<Buffer | number> {
  const headers = { accept: "application/json, application/jwk-set+json", "user-agent": "jangada" };
  const response = await roundTrip(url, {
    // Use the proxy enabled by NODE_USE_ENV_PROXY, which may be the only route to the issuer.
    agent: await agentFor(url),
    lookup: urgentLookup,
    headers: { ...headers, connection: "close" },
    signal,
    send: (request) => request.end(),
  });
  const status = response.statusCode ?? 0;
  if (status !== 200) {
    response.destroy();
    if (GONE_STATUSES.includes(status)) return status;
    // Do not follow redirects, which could lead to plain HTTP or to a host that the administrator did not
    // configure.
    throw new Error(
      status >= 300 && status < 400 ? "the address redirects; give the final one" : `status ${status}`,
    );
  }
  const body = await readBody(response, jwksBytesMax);
  if (body === null) throw new Error(`the response has more than ${jwksBytesMax} bytes`);
  // Decompress the body if needed: static file hosts serve precompressed files even without
  // `Accept-Encoding`.
  const coding = response.headers["content-encoding"] ?? "";
  const decompress = /gzip|deflate/i.test(coding)
    ? unzipSync
    : /^br$/i.test(coding)
      ? brotliDecompressSync
      : null;
  return decompress?.(body, { maxOutputLength: jwksBytesMax }) ?? body;
}

function keysOfBody(body: Buffer): unknown[] {
  let parsed: unknown;
  try {
    parsed = JSON.parse(new TextDecoder().decode(body));
  } catch {
    throw new Error("the response is not JSON");
  }
  const keys = isRecord(parsed) ? parsed["keys"] : null;
  if (!Array.isArray(keys)) throw new Error('the answer has no list of "keys"');
  return keys;
}
