/**
 * A simulated publisher that behaves like an HTTP client: it has no session, and sends one write at a time. After any
 * failure, including `outcome_unknown`, it writes a newer value through another node. `OrderBook` checks that the older
 * value is never stored after the newer one.
 */
import { ANONYMOUS_IDENTITY, OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { type Command, NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

/** How long to wait for a response. A write cannot take effect after the submit timeout, and a frozen node may need two more seconds. */
const SILENCE_MS = limits.submitTimeoutMs + 2_000;

export function publishOf(topic: string, id: string): Extract<Command, { kind: "publish" }> {
  const body = { payload: payloadOf(id, id.length), contentType: contentTypeOf(id) };
  const messages = [{ ...body, qos: 1, retain: true, expiresAtMs: 0, properties: NO_PROPERTIES }] as const;
  return {
    kind: "publish",
    topic,
    messages,
    autoCreate: true,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
  };
}

export class Writer {
  readonly name: string;
  /** When set, the writer starts no new work. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  #open: { readonly id: string; readonly life: Life } | null = null;
  #number = 0;

  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`writer ${name}`);
    this.#nodes = nodes;
    this.#live();
  }

  get lacks(): string | null {
    return this.#open === null ? null : `the answer to ${this.#open.id}`;
  }

  /** Gives up on a write whose node has died. The next write is sent before this one's deadline, so their order is not checked. */
  lost(life: Life): void {
    if (this.#open?.life !== life) return;
    this.#setting.history.order.sends(this.name, this.#open.id, false);
    this.#open = null;
  }

  write(life: Life): void {
    const { world, history } = this.#setting;
    if (this.#open !== null || !life.isServing) return;
    this.#number += 1;
    const id = `${this.name}-${this.#number}`;
    this.#open = { id, life };
    world.tell(this.name, `writes ${id} at n${life.id}`);
    history.order.sends(this.name, id, true);
    const done = (result: CommandResult): void =>
      this.#ends(id, result.kind === "failed" ? result.code : result.kind);
    const read = (): void => {
      cancelWait();
      life.submit(
        publishOf("keep/b", id),
        done,
        life.broker.state.access.isClosed ? ANONYMOUS_IDENTITY : OPEN_IDENTITY,
      );
    };
    const cancelWait = world.after(SILENCE_MS, () => this.#ends(id, "outcome_unknown"));
    world.after(0, read, life.scope);
  }

  #ends(id: string, said: string): void {
    const { world } = this.#setting;
    if (this.#open?.id !== id) return;
    const { life } = this.#open;
    world.tell(this.name, `${id} -> ${said}`);
    if (said === "shutting_down") this.lost(life);
    this.#open = null;
    if (said === "outcome_unknown") world.counts["writes given up"] += 1;
    if (said !== "published")
      world.after(said === "outcome_unknown" ? 0 : 500, () => this.#writeBeside(life));
  }

  #writeBeside(left: Life | null): void {
    const others = this.#nodes().filter((life) => life !== left);
    if (others.length > 0) this.write(this.#chance.pick(others));
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(4 * profile.whimMs), () => {
      if (this.isCalm) return;
      this.#writeBeside(null);
      this.#live();
    });
  }
}
