/** A simulated client that reads values on one node and changes them on another, through transactions with random conditions and options. */

import { parseMessageVersion } from "../../../src/protocols/version-rules.ts";
import {
  immediateWrite,
  type TransactionCommand,
  type TransactionCondition,
  type Write,
} from "../../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { DELAYED } from "../delays/delay-book.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { publishOf } from "../order/writer.ts";
import { mqttFilterOf } from "../profile.ts";
import type { Chance } from "../world/chance.ts";
import { VALUES } from "./transaction-book.ts";

/** The average number of actions during the fault phase. */
const ACTIONS = 150;
const SHADOW = `${VALUES}shadow`;
const LOCK = `${VALUES}lock`;
const TOPICS = [`${VALUES}a`, `${VALUES}b`];

export function transactionOf(parts: Partial<TransactionCommand>): TransactionCommand {
  return {
    kind: "transaction",
    conditions: [],
    writes: [],
    done: [],
    idempotency: null,
    clientId: "",
    ...parts,
  };
}

export class SimEditor {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #serving: () => readonly Life[];
  #number = 0;

  constructor(setting: Setting, serving: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("editor");
    this.#serving = serving;
  }

  start(): void {
    this.#later(1, (life) => {
      if (life !== undefined) this.#act(life);
      this.start();
    });
  }

  #later(pauses: number, act: (life: Life | undefined) => void): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around((pauses * profile.hostileMs) / ACTIONS), () => {
      const lives = this.#serving();
      if (world.nowMs < profile.hostileMs) act(lives.length === 0 ? undefined : this.#chance.pick(lives));
    });
  }

  #act(reader: Life): void {
    const chance = this.#chance;
    if (chance.of(0.03)) {
      reader.submit({ kind: "delete-topic", topic: chance.pick([...TOPICS, SHADOW]) }, () => undefined);
      return;
    }
    const key = this.#id();
    const isKeyed = chance.of(0.5);
    const command = transactionOf({
      ...this.#parts(reader),
      idempotency: isKeyed ? { key: `\n${key}`, digest: key } : null,
    });
    const tell = (result: object): void =>
      this.#setting.world.tell("editor", `${key} -> ${JSON.stringify(result)}`);
    for (const pauses of isKeyed ? [1, 20] : [1]) this.#later(pauses, (life) => life?.submit(command, tell));
  }

  #parts(reader: Life): Partial<TransactionCommand> {
    const chance = this.#chance;
    const what = chance.unit();
    // A JSON patch creates a message without an id, which MQTT clients cannot check. So send patches only if none subscribes to "#".
    if (what < 0.2 && mqttFilterOf(this.#setting.profile, "#") !== "#") {
      const payload = Buffer.from(
        JSON.stringify({ [chance.pick(["x", "y", "z"])]: chance.pick([null, this.#id()]) }),
      );
      return { writes: [this.#write(SHADOW, { payload, contentType: "application/json" }, null, 1_000)] };
    }
    if (what < 0.4)
      return {
        conditions: [{ topic: LOCK, versions: null, isNegated: true }],
        writes: [this.#write(LOCK, {}, 1)],
      };
    const writes = TOPICS.filter(() => chance.of(0.7)).map((topic) =>
      this.#write(topic, chance.of(0.2) ? { payload: Buffer.alloc(0) } : {}),
    );
    if (chance.of(0.3)) {
      const key = this.#id();
      const delay = { key, delayMs: chance.whole(1, 3_000), atMs: 0, expirySeconds: null, clientId: "" };
      writes.push({ ...publishOf("edited/later", DELAYED + key), kind: "delay", ...delay });
    }
    const read = [...TOPICS, LOCK, SHADOW].filter(() => chance.of(0.4));
    return { conditions: read.map((topic) => this.#asRead(reader, topic)), writes };
  }

  #asRead({ broker }: Life, topic: string): TransactionCondition {
    const [present] = broker.messages.retained(new FilterSet([{ filter: topic, qos: 0 }]));
    if (present === undefined) return { topic, versions: null, isNegated: true };
    const version = parseMessageVersion(broker.eventId(present.position), "an event id");
    return {
      topic,
      versions: [this.#chance.of(0.1) ? { ...version, tag: "lost" } : version],
      isNegated: false,
    };
  }

  #write(
    topic: string,
    changes: Partial<OutgoingMessage>,
    seconds: number | null = null,
    patchedBytesMax = 0,
  ): Write {
    const publish = publishOf(topic, this.#id());
    return immediateWrite(
      { ...publish, messages: [{ ...publish.messages[0]!, ...changes }] },
      seconds,
      patchedBytesMax,
    );
  }

  #id(): string {
    this.#number += 1;
    return `edit-${this.#number}`;
  }
}
