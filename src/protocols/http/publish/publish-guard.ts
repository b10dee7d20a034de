/**
 * Authenticates, authorizes and rate-limits a publish before its body is read. A waiting publish therefore
 * holds no body in memory. Later publishes on the same connection queue behind it, which preserves their
 * order.
 */
import type { Socket } from "node:net";
import { ANONYMOUS_IDENTITY, type Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { hasRates, type UserAccount } from "../../../services/security/usage.ts";
import { assertMet, isAccessError } from "../access/requirement.ts";
import type { HttpContext } from "../context.ts";
import type { RequestHead } from "../request/request-head.ts";
import type { PublishTarget } from "./publish-target.ts";

export interface IncomingPublish {
  readonly request: RequestHead;
  readonly topic: string;
  /**
   * The expected payload size, which is counted against the user's rate limit before the request body is
   * read. If the actual payload is larger, `PublishGuard.confirm` counts the difference.
   */
  readonly expectedBytes: number;
  readonly head: {
    /**
     * The write conditions from the headers. A conditional publish also needs read permission, because its
     * result reveals information about the retained message.
     */
    readonly conditions: readonly unknown[];
    readonly target: Pick<PublishTarget, "delay">;
  };
}

function assertNotTooFarAhead(account: UserAccount): void {
  if (account.mayPublish()) return;
  const retryAfterSeconds = Math.ceil(account.waitMs / 1_000);
  const detail = `the user is ${retryAfterSeconds} s ahead of its limit of publishes or bytes a second: wait that long, or have the limit raised`;
  throw new JangadaError("rate_limited", detail, { retryAfterSeconds });
}

/**
 * Throws `rate_limited` if the user is too far over its rate limit. Call it just before a batch is charged, because
 * several batches may have passed `withinRate` while their sizes were unknown.
 */
export function assertRate({ gate }: HttpContext, identity: Identity): void {
  const { limits } = gate.permissionsOf(identity);
  if (hasRates(limits)) assertNotTooFarAhead(gate.usage.of(identity.user, limits));
}

/**
 * Charges a publish to the user's rate limit, and delays it if the user is over the limit. Rejects with
 * `rate_limited` if the user is too far over.
 */
export async function withinRate(
  { clock, gate }: HttpContext,
  identity: Identity,
  messages: number,
  bytes: number,
): Promise<void> {
  const { limits } = gate.permissionsOf(identity);
  if (!hasRates(limits)) return;
  const account = gate.usage.of(identity.user, limits);
  const { waitMs } = account;
  assertNotTooFarAhead(account);
  account.publish(messages, bytes);
  if (waitMs > 0) await new Promise<void>((resolve) => clock.after(waitMs, resolve));
}

/**
 * Counts messages and bytes against the user's publish rate limit, without waiting. Use it for amounts that
 * are known only after the request body has been read. If they exceed the limit, the user's next publish is
 * delayed.
 */
export function chargeRate({ gate }: HttpContext, identity: Identity, messages: number, bytes: number): void {
  const { limits } = gate.permissionsOf(identity);
  if (hasRates(limits)) gate.usage.of(identity.user, limits).publish(messages, bytes);
}

export class PublishGuard {
  readonly #context: HttpContext;
  /**
   * For each connection, a promise that settles when its last queued publish has been submitted or rejected.
   */
  readonly #queues = new WeakMap<Socket, Promise<void>>();

  constructor(context: HttpContext) {
    this.#context = context;
  }

  /**
   * Authorizes a publish synchronously, counts it against the user's rate limit, and returns the publisher's
   * identity. Returns `undefined` if that is not possible, for example because a password must be verified or
   * the rate limit is exceeded. The caller must then use `admitLater`.
   */
  admitNow({ request, topic, expectedBytes, head }: IncomingPublish): Identity | undefined {
    const { gate, guard } = this.#context;
    const identity = guard.knownIdentity(request);
    if (identity === undefined || this.#queues.has(request.socket)) return undefined;
    const permissions = gate.permissionsOf(identity);
    if (!permissions.mayWrite(topic) || (head.conditions.length > 0 && !permissions.mayRead(topic)))
      return undefined;
    if (head.target.delay !== null && !permissions.mayDelay) return undefined;
    if (!hasRates(permissions.limits)) return identity;
    const account = gate.usage.of(identity.user, permissions.limits);
    if (account.waitMs > 0) return undefined;
    account.publish(1, expectedBytes);
    return identity;
  }

  /**
   * Waits for the earlier publishes on the same connection, then checks this one's permissions and rate
   * limit. Calls `proceed` on success, and `refused` on failure.
   *
   * The connection's next publish waits for the promise from `proceed`, which must resolve once this one has
   * been passed to the broker or dropped.
   */
  admitLater(
    asked: IncomingPublish,
    proceed: (identity: Identity) => Promise<void>,
    refused: (error: unknown) => void,
  ): void {
    const { socket } = asked.request;
    const turn: Promise<void> = Promise.resolve(this.#queues.get(socket))
      .then(() => (socket.destroyed ? undefined : this.#admit(asked).then(proceed)))
      .catch(refused)
      .finally(() => {
        if (this.#queues.get(socket) === turn) this.#queues.delete(socket);
      });
    this.#queues.set(socket, turn);
  }

  /**
   * Checks a publisher's permissions again after the request body has been read, since they may change during
   * a slow upload. Throws if access is denied.
   *
   * `messages` and `bytes` are the body's actual totals. Whatever exceeds the earlier estimate is counted
   * against the user's rate limit, which may refuse a batch.
   */
  confirm(asked: IncomingPublish, identity: Identity, messages: number, bytes: number): void {
    const { expectedBytes } = asked;
    this.#assertPermissions(asked, identity);
    if (messages === 1 && bytes <= expectedBytes) return;
    if (messages > 1) assertRate(this.#context, identity);
    chargeRate(this.#context, identity, messages - 1, bytes - expectedBytes);
  }

  async #admit(asked: IncomingPublish): Promise<Identity> {
    const identity = await this.#authenticate(asked);
    await withinRate(this.#context, identity, 1, asked.expectedBytes);
    return identity;
  }

  #assertPermissions({ topic, head }: IncomingPublish, identity: Identity): void {
    const { gate } = this.#context;
    assertMet(gate, identity, "write", topic);
    if (head.conditions.length > 0) assertMet(gate, identity, "read", topic);
    if (head.target.delay !== null) assertMet(gate, identity, "delay");
  }

  async #authenticate(asked: IncomingPublish): Promise<Identity> {
    const { audit, guard } = this.#context;
    const { request } = asked;
    try {
      return await guard.admit(request, (identity) => {
        this.#assertPermissions(asked, identity);
        return identity;
      });
    } catch (error) {
      if (isAccessError(error) && error.code === "login_failed")
        audit.refused(request, ANONYMOUS_IDENTITY, error.code);
      throw error;
    }
  }
}
