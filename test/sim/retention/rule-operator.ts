/** A simulated operator who previews, sets and removes retention rules. It also publishes to `audit/` topics, whose rule refuses when full. */

import { JangadaError } from "../../../src/base/errors.ts";
import type { RetentionChange } from "../../../src/state-machine/command.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { RULE_FILTERS } from "./log-model.ts";

/** The average number of actions during the fault phase. */
const ACTIONS = 150;

export class RuleOperator {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #serving: () => readonly Life[];
  #written = 0;

  constructor(setting: Setting, serving: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("retention rules");
    this.#serving = serving;
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.hostileMs / ACTIONS), () => {
      if (world.nowMs >= profile.hostileMs) return;
      const lives = this.#serving();
      if (lives.length > 0) this.#act(this.#chance.pick(lives));
      this.start();
    });
  }

  #act(life: Life): void {
    const what = this.#chance.unit();
    if (what < 0.3) {
      const change = this.#change();
      this.#setting.world.tell("rules", JSON.stringify(change));
      life.submit(change, () => undefined);
    } else if (what < 0.4 && life instanceof MemberLife) this.#preview(life);
    else for (let left = this.#chance.whole(1, 3); left > 0 && life.scope.alive; left -= 1) this.#audit(life);
  }

  /** Returns a random rule change. Only the rule for `audit/#` refuses publishes when full, because the other clients expect theirs to succeed. */
  #change(): RetentionChange {
    const chance = this.#chance;
    const filter = chance.pick(RULE_FILTERS);
    if (chance.of(0.15)) return { kind: "remove-retention", filter };
    const ageMs = chance.pick([Number.POSITIVE_INFINITY, chance.whole(50, 3_000)]);
    const bytes = chance.pick([500, 4_000, 1 << 20]);
    if (filter === "audit/#")
      return { kind: "set-retention", rule: { filter, ageMs, bytes, whenFull: "refuse" } };
    const limits = {
      ageMs,
      ...(chance.of(0.7) && { bytes }),
      ...(chance.of(0.3) && { last: chance.whole(1, 9) }),
    };
    return { kind: "set-retention", rule: { filter, ...limits, whenFull: "drop" } };
  }

  /** Previews a rule change. A preview must not remove any message, which `LossAudit` checks. */
  #preview(life: MemberLife): void {
    life.retention.preview(this.#change()).catch((error: unknown) => {
      if (life.scope.alive && life.isServing && !(error instanceof JangadaError) && !life.explains(error))
        this.#setting.world.fail(`retention: a preview at node ${life.id} fails: ${error}`);
    });
  }

  #audit(life: Life): void {
    const { world, ledger } = this.#setting;
    this.#written += 1;
    const id = `audit-${this.#written}`;
    const body = { payload: payloadOf(id, this.#chance.whole(20, 400)), contentType: contentTypeOf(id) };
    const messages = [
      { ...body, qos: 1, retain: false, expiresAtMs: 0, properties: new Uint8Array(0) } as const,
    ];
    const topic = this.#chance.pick(["audit/a", "audit/b"]);
    life.submit(
      {
        kind: "publish",
        topic,
        messages,
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      (result) => {
        if (result.kind === "published") ledger.acknowledged([id], result);
        else if (result.kind === "failed" && result.code === "retention_full") {
          ledger.refused([id]);
          world.counts["refused by a rule"] += 1;
        }
      },
    );
  }
}
