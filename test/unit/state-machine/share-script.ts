/** A state machine with shared subscriptions and named clients, so that tests read as scripts. */
import type { OpenSessionCommand, SubscriptionOptions } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";
import { close, open, progress, subscribe } from "./session-script.ts";

export const SHARE = { share: "g", filter: "t/#" };

export class ShareScript {
  readonly driver: Driver;
  readonly #clients = new Map<string, { session: number; epoch: number }>();

  constructor(options: MachineOptions = {}) {
    this.driver = new Driver(options);
  }

  /** Connects a client, by default on node 1. */
  open(client: string, changes: Partial<OpenSessionCommand> = {}, node = "1"): string {
    const applied = this.driver.applyFrom(node, open(client, changes));
    const [result] = applied.results;
    if (result?.kind !== "opened") throw new Error(`not opened: ${JSON.stringify(result)}`);
    this.#clients.set(client, result);
    return this.told(applied);
  }

  /** Connects a client, and subscribes it to the shared subscription. */
  join(
    client: string,
    options: Partial<SubscriptionOptions> = {},
    changes: Partial<OpenSessionCommand> = {},
  ): string {
    this.open(client, changes);
    return this.subscribe(client, options);
  }

  subscribe(client: string, options: Partial<SubscriptionOptions> = {}): string {
    const { session, epoch } = this.of(client);
    return this.told(this.driver.apply(subscribe(session, epoch, { ...SHARE, ...options })));
  }

  unsubscribe(client: string): string {
    const { session, epoch } = this.of(client);
    const { share, filter } = SHARE;
    return this.told(
      this.driver.apply({ kind: "unsubscribe", session, epoch, filters: [{ filter, share }] }),
    );
  }

  /** Publishes `count` messages at one QoS, each in its own command. */
  publish(qos: 0 | 1 | 2, count = 1, topic = "t/1"): string {
    return this.told(
      this.driver.apply(...Array.from({ length: count }, () => publishOf(topic, "x", {}, { qos }))),
    );
  }

  close(client: string, expirySeconds: number | null = null): string {
    const { session, epoch } = this.of(client);
    return this.told(this.driver.apply(close(session, epoch, { expirySeconds })));
  }

  /** Completes the delivery of these messages, as the client's PUBACK or PUBCOMP would. */
  done(client: string, ...positions: number[]): string {
    return this.#progress(client, { done: positions });
  }

  /** Confirms the receipt of these QoS 2 messages, as the client's PUBREC would. */
  received(client: string, ...positions: number[]): string {
    return this.#progress(client, { received: positions });
  }

  of(client: string): { session: number; epoch: number } {
    return this.#clients.get(client)!;
  }

  /** Returns the number that identifies the shared subscription within the client's session. */
  source(client: string): number {
    const { subscriptions } = this.driver.machine.sessions.byNumber(this.of(client).session)!;
    return subscriptions.find(({ share }) => share !== "")!.source;
  }

  /** The client's unacknowledged shared messages, in the format of `told`. */
  held(client: string): string {
    const { shared } = this.driver.machine.sessions.byNumber(this.of(client).session)!;
    return shared.map(itemText).join(" ");
  }

  /** Formats assignments: "a 1q2" means that client a got position 1 at QoS 2. `!` marks a redelivery, and `r` a PUBREC. */
  told(applied: Applied): string {
    const names = new Map([...this.#clients].map(([name, { session }]) => [session, name]));
    const parts: string[] = [];
    for (const effect of applied.effects) {
      if (effect.kind !== "shared-assigned") continue;
      parts.push(`${names.get(effect.session)} ${effect.items.map(itemText).join(" ")}`);
    }
    return parts.join("; ");
  }

  #progress(client: string, news: { done?: number[]; received?: number[] }): string {
    const { session, epoch } = this.of(client);
    const command = progress(session, epoch, { source: this.source(client), ...news });
    return this.told(this.driver.apply(command));
  }
}

/** A script in which these clients are members of the same shared subscription. */
export function scriptOf(options: MachineOptions, ...clients: string[]): ShareScript {
  const script = new ShareScript(options);
  for (const client of clients) script.join(client);
  return script;
}

function itemText(item: { position: number; qos: number; received: boolean; again: boolean }): string {
  return `${item.position}q${item.qos}${item.received ? "r" : ""}${item.again ? "!" : ""}`;
}
