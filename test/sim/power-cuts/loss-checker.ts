/** Records every message that a node has made visible to clients. After each restart, checks that none was lost against a guarantee. */
import type { Durability } from "../../../cluster/log/segment-file.ts";
import { EventIds } from "../../../src/replica/reading/event-id.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { World } from "../world/world.ts";
import { JOBS, SHORT_LIVED } from "./traffic.ts";

const SYNCED_WITHIN_MS = 5_000;

interface Seen {
  readonly topic: string;
  readonly position: number;
  readonly atMs: number;
  /** Why the message must survive, or `null` if it may be lost. */
  guarantee: string | null;
}

export class LossChecker {
  readonly #world: World;
  /** The content of every event id that was ever visible. */
  readonly #contents = new Map<string, string>();
  /** The visible messages that are not known to be lost, by event id. */
  readonly #seen = new Map<string, Seen>();
  readonly #lost = new Map<string, Seen>();

  constructor(world: World) {
    this.#world = world;
  }

  saw(machine: Machine, message: StoredMessage, durability: Durability): void {
    const { topic, position } = message;
    const id = this.#identify(machine, message);
    if (this.#seen.has(id)) return;
    const guarantee = guaranteeOf(message, durability);
    this.#seen.set(id, { topic: topic.name, position, atMs: this.#world.nowMs, guarantee });
  }

  /** Call this when a node that was serving has stopped or crashed. */
  ended(isClean: boolean): void {
    for (const seen of this.#seen.values()) {
      if (isClean) seen.guarantee ??= "the node was stopped cleanly";
      if (this.#world.nowMs - seen.atMs > SYNCED_WITHIN_MS) seen.guarantee ??= "it was five seconds old";
    }
  }

  /** Checks the messages that a node stores after a restart, up to position `head`. */
  restarted(machine: Machine, messages: readonly StoredMessage[], head: number): void {
    const world = this.#world;
    const ids = new EventIds(0, machine);
    const stored = new Set(messages.map((message) => this.#identify(machine, message)));
    for (const [id, seen] of this.#seen) {
      if (seen.position <= machine.head && ids.format(seen.position) === id) {
        const mayBeAbsent = seen.topic === SHORT_LIVED || seen.position > head;
        world.check(mayBeAbsent || stored.has(id), () => `message ${id} is missing without a gap`);
        continue;
      }
      world.check(seen.guarantee === null, () => `message ${id} is lost, although ${seen.guarantee}`);
      world.counts["unsynced messages lost"] += 1;
      this.#seen.delete(id);
      this.#lost.set(id, seen);
    }
    for (const [id, { position }] of this.#lost) {
      const resumesAt = ids.parse(id, Number.MAX_SAFE_INTEGER);
      world.check(resumesAt < position, () => `a reader that saw the lost message ${id} gets no gap`);
    }
  }

  #identify(machine: Machine, { topic, position, payload }: StoredMessage): string {
    const id = new EventIds(0, machine).format(position);
    const content = `${topic.name} ${Buffer.from(payload)}`;
    this.#world.check((this.#contents.get(id) ?? content) === content, () => `id ${id} names two messages`);
    this.#contents.set(id, content);
    return id;
  }
}

function guaranteeOf({ topic, qos, sessionNumber }: StoredMessage, durability: Durability): string | null {
  if (durability !== "acked") return durability === "fsync" ? "every message was to be synced" : null;
  if (qos > 0) return `it has QoS ${qos} (${topic.name})`;
  if (sessionNumber === 0) return "it got an HTTP response";
  return topic.name === JOBS ? "it became a job" : null;
}
