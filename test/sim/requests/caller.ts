/**
 * A simulated client that sends requests as the HTTP server does, several at a time, and checks their outcomes. Each
 * request must return the first reply that reaches its node, or end when it expires. A request with an idempotency key
 * is also retried on other nodes, and must be stored only once.
 */
import { ANONYMOUS_IDENTITY, OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { replyTopicOf } from "../../../src/services/requests/reply-topic.ts";
import type { RequestOutcome } from "../../../src/services/requests/requests.ts";
import type { PublishCommand } from "../../../src/state-machine/command.ts";
import { buildMessageProperties, EMPTY_PROPERTIES } from "../../../src/state-machine/message-properties.ts";
import { identityOf } from "../checkers/ledger.ts";
import { intercept, type Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { publishOf } from "../order/writer.ts";
import type { Chance } from "../world/chance.ts";
import { Responder } from "./responder.ts";

const OPEN_MAX = 4;
const TIMEOUTS_MS = [30, 300, 1_500];

interface Request {
  readonly id: string;
  readonly hasKey: boolean;
  /** Whether the reply goes to an ordinary topic that all requests of this client share. */
  readonly hasReplyTopic: boolean;
}

interface Attempt extends Request {
  readonly life: Life;
  readonly endMs: number;
  stored: "unknown" | "now" | "before";
}

const requestOf = (reply: string): string => reply.replace(/-reply\d+$/, "");

export class Caller {
  readonly name: string;
  /** When set, the client continues only until one more request gets a reply. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #responder: Responder;
  readonly #open = new Set<Attempt>();
  /** The first reply that each process has applied, by request. */
  readonly #firstReplies = new WeakMap<Life, Map<string, string>>();
  #number = 0;
  #isServed = false;

  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`caller ${name}`);
    this.#nodes = nodes;
    this.#responder = new Responder(name, setting);
    this.#live();
  }

  get lacks(): string | null {
    const [attempt] = this.#open;
    if (attempt !== undefined) return `the end of the request ${attempt.id}`;
    return this.#isServed ? null : "a reply after the faults";
  }

  lost(life: Life): void {
    this.#responder.lost(life);
    for (const attempt of this.#open) if (attempt.life === life) this.#close(attempt);
  }

  #live(): void {
    const { world, profile } = this.#setting;
    const chance = this.#chance;
    world.after(chance.around(2 * profile.whimMs), () => {
      if (this.#isServed || chance.of(0.03)) this.#responder.leave();
      if (this.#isServed) return;
      this.#number += 1;
      this.#send({
        id: `${this.name}-${this.#number}`,
        hasKey: chance.of(0.5),
        hasReplyTopic: chance.of(0.3),
      });
      this.#live();
    });
  }

  #send(request: Request): void {
    const { world, ledger } = this.#setting;
    const lives = this.#nodes().filter(({ scope }) => scope.pausedUntilMs <= world.nowMs);
    if (lives.length === 0 || this.#open.size >= OPEN_MAX || this.#isServed) return;
    for (const life of this.#nodes()) this.#watch(life);
    this.#responder.connect(this.#chance.pick(lives));
    const life = this.#chance.pick(lives);
    const timeoutMs = this.#chance.pick(TIMEOUTS_MS);
    const attempt: Attempt = { ...request, life, endMs: world.nowMs + timeoutMs, stored: "unknown" };
    this.#open.add(attempt);
    world.tell(this.name, `asks ${request.id} at n${life.id}, for ${timeoutMs} ms`);
    life.requests.send(this.#commandOf(request), {
      identity: life.broker.state.access.isClosed ? ANONYMOUS_IDENTITY : OPEN_IDENTITY,
      timeoutMs,
      field: null,
      published(result) {
        attempt.stored = result.replayed ? "before" : "now";
        if (life.scope.alive) ledger.acknowledged([request.id], result);
      },
      done: (outcome) => {
        if (life.scope.alive) this.#judge(attempt, outcome);
      },
    });
  }

  /** Builds the publish command. Like the HTTP server, it creates new properties for each attempt. */
  #commandOf({ id, hasKey, hasReplyTopic }: Request): PublishCommand {
    const { topic } = this.#responder;
    this.#number += 1;
    const secret = `${this.name}-${this.#number}`;
    const properties = buildMessageProperties({
      ...EMPTY_PROPERTIES,
      responseTopic: hasReplyTopic ? `${topic}-replies` : replyTopicOf(secret, hasKey),
      correlationData: Buffer.from(secret),
    });
    const publish = publishOf(topic, id);
    const messages = publish.messages.map((message) => ({ ...message, retain: false, properties }));
    return { ...publish, messages, idempotency: hasKey ? { key: id, digest: "00" } : null };
  }

  #watch(life: Life): void {
    if (this.#firstReplies.has(life)) return;
    const firsts = new Map<string, string>();
    this.#firstReplies.set(life, firsts);
    intercept(life.requests, "replied", (replied) => (topic, reply, user) => {
      const id = identityOf(reply);
      if (!firsts.has(requestOf(id))) firsts.set(requestOf(id), id);
      replied(topic, reply, user);
    });
  }

  #judge(attempt: Attempt, outcome: RequestOutcome): void {
    const { world, ledger } = this.#setting;
    const { id, life, stored } = attempt;
    const said = outcome.kind === "replied" ? identityOf(outcome.reply) : outcome.code;
    const check = (holds: boolean, how: string): void =>
      world.check(holds, () => `request: ${id} ends with ${said} ${how}`);
    world.tell(this.name, `${id} -> ${said}`);
    check(this.#open.has(attempt), "a second time");
    this.#close(attempt);
    // Check which reply came first only if this attempt stored the request. Otherwise replies may have arrived before the client was watching.
    const first = stored === "now" ? this.#firstReplies.get(life)?.get(id) : undefined;
    check(first === undefined || first === said, `although ${first} came first`);
    if (outcome.kind === "replied") {
      check(requestOf(said) === id, "of another request");
      world.counts[stored === "now" ? "requests answered" : "repeated requests answered"] += 1;
      this.#isServed ||= this.isCalm;
    } else if (said === "no_reply") {
      check(world.nowMs >= attempt.endMs - 1, "before its time");
      const expiresAtMs = ledger.find(id)?.expiresAtMs || Number.POSITIVE_INFINITY;
      const isOver = stored === "unknown" ? !attempt.hasKey : expiresAtMs <= life.broker.nowMs();
      check(isOver, "while it can still be delivered");
      world.counts["requests without a reply"] += 1;
    }
  }

  #close(attempt: Attempt): void {
    this.#open.delete(attempt);
    if (attempt.hasKey && this.#chance.of(0.4)) this.#setting.world.after(1, () => this.#send(attempt));
  }
}
