/** A node that stores writes as `src/protocols/http/publish` does, with idempotency keys for each user and topic. */
import { type Attempt, type History, NEVER, type Stored, type Token } from "./history.ts";
import { ROOM } from "./program.ts";
import { type Command, callIdOf, type WriteRequest } from "./wire.ts";

/** The prefix of the idempotency keys that have already stored another body. */
export const USED_KEY = "used-";

export interface Reply {
  readonly status: number;
  readonly body: object | string;
  readonly retryAfterMs?: number;
}

interface Problem {
  readonly status: number;
  readonly code: string;
  readonly detail: string;
}

export function refusal(status: number, code: string): Reply & { readonly body: Problem } {
  return { status, body: { status, code, detail: code } };
}

export class FakeNode {
  readonly #history: History;
  readonly #keys = new Map<string, { readonly digest: string; readonly stored: readonly Stored[] }>();
  readonly #nextOffsets = new Map<string, number>();
  #position = 0;

  constructor(history: History) {
    this.#history = history;
  }

  handle({ route, commands }: WriteRequest, token: Token | undefined, attempt: Attempt): Reply {
    if (token?.expiredAtMs !== NEVER) return refusal(401, "unauthenticated");
    const usesRoom = commands.some(({ messages }) => messages.some(({ topic }) => topic === ROOM));
    if (usesRoom && !token.mayUseRoom) return refusal(403, "not_authorized");
    if (route !== "separate") {
      const result = this.#commit(commands[0]!, token.user, attempt);
      return "code" in result
        ? refusal(result.status, result.code)
        : { status: 200, body: bodyOf(route, result) };
    }
    const isBusy = attempt.fault === "busy";
    const results = commands.slice(0, isBusy ? 1 : undefined).map((command) => {
      const result = this.#commit(command, token.user, attempt);
      return "code" in result ? result : bodyOf("single", result);
    });
    const rateLimit = isBusy ? { publishesPerSecond: 3, bytesPerSecond: 0 } : undefined;
    return { status: 200, body: { results, rateLimit } };
  }

  #commit({ messages, key, digest }: Command, user: string, attempt: Attempt): readonly Stored[] | Problem {
    const { program, calls } = this.#history;
    if (messages.some(({ payload }) => payload.length > program.payloadBytesMax))
      return refusal(413, "payload_too_large").body;
    const name = `${user} ${messages[0]?.topic} ${key}`;
    const earlier = key === undefined ? undefined : this.#keys.get(name);
    if (earlier?.digest === digest) return earlier.stored;
    if (earlier !== undefined || key?.startsWith(USED_KEY)) return refusal(409, "idempotency_conflict").body;
    const stored = messages.map((message): Stored => {
      const { topic, retain } = message;
      const offset = this.#nextOffsets.get(topic) ?? 0;
      this.#nextOffsets.set(topic, offset + 1);
      this.#position += 1;
      const one = { topic, user, key, retain, id: `1-${this.#position}-abcd`, offset, attempt };
      calls[callIdOf(message)]?.stored.push(one);
      return one;
    });
    this.#keys.set(name, { digest, stored });
    return stored;
  }
}

function bodyOf(route: WriteRequest["route"], stored: readonly Stored[]): object {
  const { topic, id, offset } = stored[0]!;
  const last = stored.at(-1)!;
  const timestamp = 1;
  switch (route) {
    case "atomic":
      return { topic, ids: stored.map((it) => it.id), firstOffset: offset, timestamp };
    case "lines":
      return {
        topic,
        count: stored.length,
        firstId: id,
        lastId: last.id,
        firstOffset: offset,
        lastOffset: last.offset,
      };
    case "transaction":
      return {
        timestamp,
        published: stored.map((it) => ({ topic: it.topic, id: it.id, offset: it.offset })),
      };
    case "patch":
      return { topic, id, offset, timestamp, payload: "{}" };
    default:
      return { topic, id, offset, timestamp };
  }
}
