/** A simulated client that submits, replaces and cancels delayed publishes, and repeats some requests. `DelayBook` checks the results. */
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { type DelayCommand, NO_PROPERTIES } from "../../../src/state-machine/command.ts";
import { ALWAYS, PASSING } from "../access/sim-user.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { DELAYED } from "./delay-book.ts";
import { SimScheduler } from "./sim-scheduler.ts";

const TOPICS = [ALWAYS, PASSING, "temp/a"];
const KEYS = ["hall", "door"];
/** A user whose permissions are granted and revoked during the run. */
const USER = "exact";

export class SimDelayer {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #scheduler: SimScheduler | null;
  #number = 0;
  /** The last command that had an Idempotency-Key. */
  #repeatable: DelayCommand | null = null;

  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("delayer");
    this.#nodes = nodes;
    this.#scheduler = setting.profile.hasSchedules ? new SimScheduler(setting, nodes) : null;
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      if (world.isCalm) return;
      const lives = this.#nodes();
      if (lives.length > 0) this.#act(this.#chance.pick(lives));
      this.start();
    });
  }

  /** Submits one more delayed publish on a quiet cluster. The returned function reports whether all delays have been published. */
  probed(life: Life): () => boolean {
    const { history, profile } = this.#setting;
    const command = { ...this.#delay(life, ALWAYS), delayMs: 5 * profile.whimMs, atMs: 0 };
    this.#scheduler?.windUp();
    let isAnswered = false;
    life.submit(command, () => {
      isAnswered = true;
    });
    return () => (isAnswered || !life.scope.alive) && history.delays.lacks === null;
  }

  #act(life: Life): void {
    const chance = this.#chance;
    this.#scheduler?.act(life);
    const topic = chance.pick(TOPICS);
    if (chance.of(0.2)) life.submit({ kind: "cancel-delay", topic, key: chance.pick(KEYS) }, () => undefined);
    else if (this.#repeatable !== null && chance.of(0.1)) this.#send(life, this.#repeatable);
    else
      for (let left = chance.pick([1, 1, 3]); left > 0; left -= 1) this.#send(life, this.#delay(life, topic));
  }

  #delay(life: Life, topic: string): DelayCommand {
    const chance = this.#chance;
    this.#number += 1;
    const name = `${DELAYED}${this.#number}`;
    const messages = Array.from({ length: chance.pick([1, 1, 1, 3]) }, (_, at) => ({
      // Vary the size, because the state machine stores small and large bodies differently.
      payload: payloadOf(`${name}-${at}`, chance.of(0.05) ? 900 : chance.whole(15, 40)),
      contentType: contentTypeOf(`${name}-${at}`),
      qos: chance.pick([0, 1] as const),
      retain: chance.of(0.1),
      expiresAtMs: 0,
      properties: NO_PROPERTIES,
    }));
    const ms = this.#setting.profile.whimMs * chance.pick([0, 1, 5, 5, 15]);
    const time = chance.of(0.3) ? { delayMs: 0, atMs: life.broker.dateMs() + ms } : { delayMs: ms, atMs: 0 };
    return {
      kind: "delay",
      topic,
      key: chance.pick([...KEYS, name]),
      messages,
      ...time,
      expirySeconds: chance.of(0.1) ? 1 : null,
      idempotency: chance.of(0.2) ? { key: name, digest: name } : null,
      autoCreate: true,
      clientId: "",
      sessionNumber: 0,
      receipt: null,
    };
  }

  #send(life: Life, command: DelayCommand): void {
    const { world } = this.#setting;
    const { topic, key, idempotency, messages } = command;
    if (idempotency !== null) this.#repeatable = command;
    life.submit(
      command,
      (result) => world.tell("delay", `${messages[0]?.contentType} as ${key}: ${JSON.stringify(result)}`),
      this.#loginFor(life, topic),
    );
  }

  /** Returns the user's identity if the user may write to the topic. A real server makes the same check before it submits a command. */
  #loginFor({ broker }: Life, topic: string): Identity | undefined {
    const { access } = broker.state;
    const identity = {
      ...ANONYMOUS_IDENTITY,
      by: "password",
      user: USER,
      revision: access.revision,
    } as const;
    return access.isClosed && access.permissionsOf(identity, "").mayWrite(topic) ? identity : undefined;
  }
}
