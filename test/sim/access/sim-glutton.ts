/** Checks that one user cannot crowd out the others. A user floods a node with commands, and the node must still accept a second user's. */
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import { type Command, immediateWrite } from "../../../src/state-machine/command.ts";
import { DELAYED } from "../delays/delay-book.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { publishOf } from "../order/writer.ts";
import { mqttFilterOf } from "../profile.ts";
import { transactionOf } from "../transactions/sim-editor.ts";
import { VALUES } from "../transactions/transaction-book.ts";
import type { Chance } from "../world/chance.ts";

const GLUTTON = "glutton";
const LATER = "glutton/later";
/** The number of commands in a flood, which is several times the smallest queue of any profile. */
const FLOOD = 24;
const FLOOD_CHANCE = 0.05;

export class SimGlutton {
  readonly #setting: Setting;
  readonly #chance: Chance;
  #number = 0;

  constructor(setting: Setting) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(GLUTTON);
  }

  /** Floods the node with probability FLOOD_CHANCE. */
  visit(life: Life): void {
    const { world, profile } = this.#setting;
    const { isBusy } = life.broker.writes;
    const { access } = life.broker.state;
    if (!profile.hasTransactions || !access.usesLoginService || !this.#chance.of(FLOOD_CHANCE)) return;
    const [name, make] = this.#chance.pick(Object.entries(this.#floods()));
    world.tell(GLUTTON, `floods n${life.id} with ${name}`);
    const loginOf = (user: string): Identity => {
      const grants = { read: ["#"], write: ["#"] };
      return { ...ANONYMOUS_IDENTITY, by: "service", user, revision: access.revision, grants };
    };
    let accepted = FLOOD;
    const count: Done = ({ kind }) => {
      if (kind === "failed") accepted -= 1;
    };
    for (let left = FLOOD; left > 0; left -= 1) life.submit(make(this.#id()), count, loginOf(GLUTTON));
    // The second user has a new name each time, so that it has nothing in the queue.
    life.submit(
      { kind: "cancel-delay", topic: LATER, key: "none" },
      (result) =>
        world.check(
          // Any user may queue one command. If the flood got no more, the others had already filled the queue.
          isBusy || accepted <= 1 || result.kind !== "failed" || result.code !== "overloaded",
          () => `a modest user is refused at node ${life.id}, behind another's flood of ${name}`,
        ),
      loginOf(`modest-${this.#id()}`),
    );
  }

  #floods(): Record<string, (id: string) => Command> {
    const value = (id: string) => publishOf(`${VALUES}glutton`, id);
    const delay = (id: string) => {
      const wait = {
        key: id,
        delayMs: this.#chance.whole(1, 3_000),
        atMs: 0,
        expirySeconds: null,
        clientId: "",
      };
      return { ...publishOf(LATER, DELAYED + id), kind: "delay", ...wait } as const;
    };
    const patch = (id: string): Command => {
      const { messages, ...publish } = publishOf(`${VALUES}document`, id);
      const payload = Buffer.from(JSON.stringify({ [`field ${this.#number % FLOOD}`]: id }));
      const message = { ...messages[0]!, payload, contentType: "application/json" };
      return transactionOf({ writes: [immediateWrite({ ...publish, messages: [message] }, null, 10_000)] });
    };
    return {
      publishes: (id) => publishOf("glutton/now", id),
      delays: delay,
      cancellations: (key) => ({ kind: "cancel-delay", topic: LATER, key }),
      replies: (id) => ({ kind: "reply", topic: `$reply/${id}`, message: value(id).messages[0]! }),
      transactions: (id) => transactionOf({ writes: [immediateWrite(value(id), null), delay(this.#id())] }),
      // A JSON patch creates a message without an id, which MQTT clients cannot check. So send patches only if none subscribes to "#".
      ...(mqttFilterOf(this.#setting.profile, "#") !== "#" && { patches: patch }),
    };
  }

  #id(): string {
    this.#number += 1;
    return `${GLUTTON}-${this.#number}`;
  }
}
