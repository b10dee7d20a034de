/**
 * Relays authentication requests from the broker's thread to the application's `authenticate` callback, and
 * the results back. The node validates the results and enforces the timeout.
 */
import { asError } from "../../common/errors.ts";
import type { Authenticate, LoginAnswer } from "../services/security/login-question.ts";
import type { FromThread, ToThread } from "./messages.ts";

type RequestMessage = Extract<FromThread, { readonly id: number }>;
type ResultMessage = Extract<ToThread, { readonly id: number }>;

/** Runs in the broker's thread, and forwards authentication requests to the application's thread. */
export class AuthenticationProxy {
  readonly #tell: (message: RequestMessage) => void;
  readonly #open = new Map<number, (message: ResultMessage) => void>();
  #lastId = 0;

  constructor(tell: (message: RequestMessage) => void) {
    this.#tell = tell;
  }

  readonly ask: Authenticate = (question, { signal }) =>
    new Promise((resolve, reject) => {
      this.#lastId += 1;
      const id = this.#lastId;
      const withdraw = (): void => {
        this.#open.delete(id);
        this.#tell({ kind: "withdrawn", id });
        reject(signal.reason);
      };
      signal.addEventListener("abort", withdraw, { once: true });
      this.#open.set(id, (message) => {
        signal.removeEventListener("abort", withdraw);
        if (message.kind === "answer") resolve(message.answer as LoginAnswer);
        else reject(Object.assign(new Error(message.reason), { name: message.name }));
      });
      this.#tell({ kind: "question", id, question });
    });

  take(message: ResultMessage): void {
    this.#open.get(message.id)?.(message);
    this.#open.delete(message.id);
  }
}

/**
 * Runs in the application's thread, and handles the broker's authentication requests by calling
 * `authenticate`.
 */
export class AuthenticationHandler {
  readonly #authenticate: Authenticate;
  readonly #tell: (message: ResultMessage) => void;
  readonly #open = new Map<number, AbortController>();

  constructor(authenticate: Authenticate, tell: (message: ResultMessage) => void) {
    this.#authenticate = authenticate;
    this.#tell = tell;
  }

  async take(message: RequestMessage): Promise<void> {
    const { id } = message;
    if (message.kind === "withdrawn") {
      this.#open.get(id)?.abort();
      this.#open.delete(id);
      return;
    }
    const wanted = new AbortController();
    this.#open.set(id, wanted);
    try {
      const result = await this.#authenticate(message.question, { signal: wanted.signal });
      this.#tell({ kind: "answer", id, answer: plain(result) });
    } catch (error) {
      this.#tell({ kind: "no-answer", id, name: asError(error).name, reason: reasonOf(asError(error)) });
    } finally {
      this.#open.delete(id);
    }
  }

  close(): void {
    for (const wanted of this.#open.values()) wanted.abort();
    this.#open.clear();
  }
}

/** Returns an error's message followed by its top stack frame. */
function reasonOf({ message, stack = "" }: Error): string {
  return [message, ...(/(?<=^ +)at .*/m.exec(stack) ?? [])].join(" ");
}

/**
 * Converts the result of the application's `authenticate` callback to plain JSON data, so that it can be sent
 * to the broker's thread. The result may contain ORM objects, and `postMessage` would drop their getters or
 * throw on their proxies.
 */
function plain(result: unknown): unknown {
  return typeof result === "object" ? JSON.parse(JSON.stringify(result, stringifyNonFinite)) : result;
}

/**
 * A JSON replacer for the result of the application's `authenticate` callback. It turns NaN and invalid dates
 * into strings, so that the broker rejects them. By default they would become `null`, and an invalid expiry
 * time would then mean "never expires".
 */
function stringifyNonFinite(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const given = this[name];
  const isNumeric = typeof given === "number" || given instanceof Date;
  return isNumeric && !Number.isFinite(Number(given)) ? String(given) : value;
}
