/** The devices whose readings the groups process. They publish as an HTTP client does, singly or in bursts. */
import { NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { contentTypeOf } from "../checkers/ledger.ts";
import type { Chance } from "../world/chance.ts";
import type { Context, Reading } from "./observations.ts";
import { topicsOf } from "./plan.ts";

const EXPIRY_MS = 300;
/** The most poison readings of a fault phase. Each takes several restarts of a worker. */
const POISON_MAX = 4;

export class Devices {
  readonly #context: Context;
  readonly #chance: Chance;
  readonly #topics: readonly string[];
  #poisonLeft: number;

  constructor(context: Context) {
    const { setting, plan } = context;
    this.#context = context;
    this.#chance = setting.world.chance.stream("group devices");
    this.#topics = [...new Set(plan.groups.map(({ root }) => root))].flatMap((root) => topicsOf(plan, root));
    this.#poisonLeft = plan.troubles.includes("poison") ? this.#chance.whole(1, POISON_MAX) : 0;
  }

  /** Publishes until the fault phase ends. */
  start(): void {
    const { world } = this.#context.setting;
    const chance = this.#chance;
    world.after(chance.around(80), () => {
      if (world.isCalm) return;
      const busy = chance.of(0.3) ? chance.pick(this.#topics) : null;
      for (let left = chance.of(0.1) ? chance.whole(5, 25) : 1; left > 0; left -= 1)
        this.publish(busy ?? chance.pick(this.#topics), this.#draw());
      this.start();
    });
  }

  /** Publishes a good reading with QoS 1, unless `traits` says otherwise. The publish may fail, and is not retried. */
  publish(topic: string, traits: Partial<Pick<Reading, "kind" | "qos" | "expires">> = {}): Reading {
    const { setting, seen, door } = this.#context;
    const { world, history } = setting;
    const { kind = "good", qos = 1, expires = false } = traits;
    const id = `${kind}${seen.readings.size + 1}`;
    const reading: Reading = {
      id,
      topic,
      qos,
      kind,
      expires,
      sentMs: world.nowMs,
      accessVersion: history.book.access.version,
      acknowledgedMs: Number.POSITIVE_INFINITY,
    };
    seen.readings.set(id, reading);
    const life = door();
    if (life === null) return reading;
    const message = {
      payload: Buffer.from(id),
      contentType: contentTypeOf(id),
      qos,
      retain: false,
      expiresAtMs: expires ? Math.ceil(life.broker.nowMs()) + EXPIRY_MS : 0,
      properties: NO_PROPERTIES,
    };
    const publish = { topic, messages: [message], autoCreate: true, idempotency: null };
    life.submit({ kind: "publish", ...publish, sessionNumber: 0, receipt: null }, (result) => {
      if (result.kind !== "published") return;
      world.tell("dev", `${id} of ${topic} is at ${result.firstPosition}, QoS ${qos}`);
      world.counts.publishes += 1;
      setting.ledger.acknowledged([id], result);
      reading.acknowledgedMs = world.nowMs;
    });
    return reading;
  }

  #draw(): Pick<Reading, "kind" | "qos" | "expires"> {
    const chance = this.#chance;
    const isPoison = this.#poisonLeft > 0 && chance.of(0.03);
    if (isPoison) this.#poisonLeft -= 1;
    const isInvalid = this.#context.plan.troubles.includes("rejections") && chance.of(0.05);
    return {
      kind: isPoison ? "poison" : isInvalid ? "invalid" : "good",
      qos: chance.of(0.05) ? 0 : chance.of(0.2) ? 2 : 1,
      expires: chance.of(0.02),
    };
  }
}
