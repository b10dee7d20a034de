/**
 * Admits a publish before its body is read. A publish that waits, for its login or for its user's rate, holds no body in memory, and the publishes
 * behind it on its connection keep their order.
 */
import type { Socket } from "node:net";
import { type Login, NO_LOGIN } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { hasRates } from "../../../services/security/usage.js";
import { assertMet, isRefusal } from "../access/requirement.js";
import type { HttpContext } from "../context.js";
import type { RequestHead } from "../request/request-head.js";

export interface AskedPublish {
  readonly request: RequestHead;
  readonly topic: string;
  /** Charged in advance, with one message; `confirm` charges the rest. */
  readonly expectedBytes: number;
  /** The answer to a condition tells of the retained message, so it needs the right to read. */
  readonly head: { readonly conditions: readonly unknown[] };
}

/** Charges a publish to its user's rate, and waits while the user is ahead of it. Rejects with `rate_limited`. */
export async function withinRate(
  { clock, gate }: HttpContext,
  login: Login,
  messages: number,
  bytes: number,
): Promise<void> {
  const { limits } = gate.rightsOf(login);
  if (!hasRates(limits)) return;
  const account = gate.usage.of(login.user, limits);
  const { waitMs } = account;
  if (!account.mayPublish()) {
    const retryAfterSeconds = Math.ceil(waitMs / 1_000);
    const detail = `the user is ${retryAfterSeconds} s ahead of its limit of publishes or bytes a second: wait that long, or have the limit raised`;
    throw new JangadaError("rate_limited", detail, { retryAfterSeconds });
  }
  account.publish(messages, bytes);
  if (waitMs > 0) await new Promise<void>((resolve) => clock.after(waitMs, resolve));
}

/** Charges what a body has brought beyond the advance. The user's next publish waits for it. */
export function chargeRate({ gate }: HttpContext, login: Login, messages: number, bytes: number): void {
  const { limits } = gate.rightsOf(login);
  if (hasRates(limits)) gate.usage.of(login.user, limits).publish(messages, bytes);
}

export class PublishGuard {
  readonly #context: HttpContext;
  /** Settles when the last publish that waits on a connection is submitted or refused. */
  readonly #queues = new WeakMap<Socket, Promise<void>>();

  constructor(context: HttpContext) {
    this.#context = context;
  }

  /** The login of a publish that may go on at once. Any other goes to `admitLater`. */
  admitNow({ request, topic, expectedBytes, head }: AskedPublish): Login | undefined {
    const { gate, guard } = this.#context;
    const login = guard.knownLogin(request);
    if (login === undefined || this.#queues.has(request.socket)) return undefined;
    const rights = gate.rightsOf(login);
    if (!rights.mayWrite(topic) || (head.conditions.length > 0 && !rights.mayRead(topic))) return undefined;
    if (!hasRates(rights.limits)) return login;
    const account = gate.usage.of(login.user, rights.limits);
    if (account.waitMs > 0) return undefined;
    account.publish(1, expectedBytes);
    return login;
  }

  /**
   * Calls `goOn` once the publish is admitted, otherwise `refused`. `goOn` resolves when it has submitted or dropped
   * the publish.
   */
  admitLater(
    asked: AskedPublish,
    goOn: (login: Login) => Promise<void>,
    refused: (error: unknown) => void,
  ): void {
    const { socket } = asked.request;
    const turn: Promise<void> = Promise.resolve(this.#queues.get(socket))
      .then(() => (socket.destroyed ? undefined : this.#admit(asked).then(goOn)))
      .catch(refused)
      .finally(() => {
        if (this.#queues.get(socket) === turn) this.#queues.delete(socket);
      });
    this.#queues.set(socket, turn);
  }

  /** Just before the submit: a body may take an hour. Throws the refusal. */
  confirm(asked: AskedPublish, login: Login, messages: number, bytes: number): void {
    const { expectedBytes } = asked;
    this.#assertRights(asked, login);
    if (messages === 1 && bytes <= expectedBytes) return;
    chargeRate(this.#context, login, messages - 1, bytes - expectedBytes);
  }

  async #admit(asked: AskedPublish): Promise<Login> {
    const login = await this.#logIn(asked);
    await withinRate(this.#context, login, 1, asked.expectedBytes);
    return login;
  }

  #assertRights({ topic, head }: AskedPublish, login: Login): void {
    const { gate } = this.#context;
    assertMet(gate, login, "write", topic);
    if (head.conditions.length > 0) assertMet(gate, login, "read", topic);
  }

  async #logIn(asked: AskedPublish): Promise<Login> {
    const { audit, guard } = this.#context;
    const { request } = asked;
    try {
      return await guard.admit(request, (login) => {
        this.#assertRights(asked, login);
        return login;
      });
    } catch (error) {
      if (isRefusal(error) && error.code === "login_failed") audit.refused(request, NO_LOGIN, error.code);
      throw error;
    }
  }
}
