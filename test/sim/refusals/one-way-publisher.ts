/**
 * A simulated publisher that cannot be told of a refusal. It alternates valid messages with ones that cannot be stored,
 * over MQTT 3.1.1 and directly at a broker. Each acknowledged message must be stored or be one dead letter, none may hold
 * up the next, and a full backlog must refuse none.
 */
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { REFUSED_LETTERS_SINCE } from "../../../src/state-machine/cluster-version.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { createMessage } from "../../../src/state-machine/message.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

/** The abandoned queue, if the run has one, consumes this topic. */
const VALID_TOPIC = "keep/camera";
const INVALID_TOPICS = ["$aws/things/pump", "$delayed/soon/keep/a"];
/** Only the state machine can tell that this topic does not exist. */
const MISSING_TOPIC = "missing";
const IN_FLIGHT_MAX = 3;

interface Sent {
  readonly id: string;
  readonly isValid: boolean;
}

export class OneWayPublisher {
  readonly name: string;
  /** When set, it publishes nothing more. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #doors: () => readonly Life[];
  #connection: MqttConnection | null = null;
  #isAccepted = false;
  /** The unacknowledged publishes of the connection by packet identifier, oldest first. */
  readonly #inFlight = new Map<number, Sent>();
  #number = 0;

  constructor(name: string, setting: Setting, doors: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`one-way ${name}`);
    this.#doors = doors;
    this.#live();
  }

  get lacks(): string | null {
    const [oldest] = this.#inFlight.values();
    return oldest === undefined ? null : `the acknowledgement of ${oldest.id}`;
  }

  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      if (this.isCalm) return;
      const life = this.#doors().length === 0 ? null : this.#chance.pick(this.#doors());
      if (life !== null && this.#chance.of(0.3)) this.#submit(life);
      else if (life !== null && this.#connection === null) this.#connect(life);
      else if (this.#isAccepted && this.#inFlight.size < IN_FLIGHT_MAX) this.#publish();
      this.#live();
    });
  }

  #next(): Sent {
    this.#number += 1;
    return { id: `${this.name}-${this.#number}`, isValid: this.#chance.of(0.5) };
  }

  #connect(life: Life): void {
    const listener = {
      packet: ({
        cmd,
        messageId = 0,
        returnCode,
      }: {
        cmd: string;
        messageId?: number;
        returnCode?: number;
      }) => {
        if (cmd === "connack") this.#isAccepted = returnCode === 0;
        if (cmd === "puback") this.#acknowledged(messageId);
      },
      closed: () => {
        this.#connection = null;
        this.#isAccepted = false;
        this.#inFlight.clear();
      },
    };
    this.#connection = new MqttConnection(this.#setting.world, this.#chance, life, 1, listener, 4);
    this.#connection.send({
      cmd: "connect",
      protocolVersion: 4,
      clientId: this.name,
      clean: true,
      keepalive: 0,
    });
  }

  #publish(): void {
    const sent = this.#next();
    const topic = sent.isValid ? VALID_TOPIC : this.#chance.pick(INVALID_TOPICS);
    const messageId = 1 + (this.#number % 65_535);
    this.#inFlight.set(messageId, sent);
    this.#setting.world.tell(this.name, `publishes ${sent.id} to ${topic}`);
    const payload = Buffer.from(sent.id);
    this.#connection?.send({ cmd: "publish", topic, payload, qos: 1, messageId, dup: false, retain: false });
  }

  #acknowledged(messageId: number): void {
    const sent = this.#inFlight.get(messageId);
    this.#inFlight.delete(messageId);
    if (sent === undefined) this.#setting.world.fail(`${this.name} gets a PUBACK for nothing`);
    else this.#checkKept(sent);
  }

  #submit(life: Life): void {
    const { world } = this.#setting;
    const sent = this.#next();
    const isNewRule = life.broker.state.clusterVersion >= REFUSED_LETTERS_SINCE;
    const done = (result: CommandResult): void => {
      if (!life.scope.alive) return;
      if (result.kind !== "failed") {
        this.#checkKept(sent);
        return;
      }
      const isForGood = result.code === "topic_not_found" || /backlog of consumer/.test(result.detail ?? "");
      world.check(
        !(isNewRule && isForGood),
        () => `${sent.id} is refused with ${result.code}, and nobody is told`,
      );
    };
    const write = { topic: sent.isValid ? VALID_TOPIC : MISSING_TOPIC, autoCreate: sent.isValid };
    const messages = [createMessage({ payload: Buffer.from(sent.id) })];
    const command = {
      kind: "publish",
      ...write,
      messages,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
    } as const;
    life.broker.submit(command, done, OPEN_IDENTITY, "dead-letter");
  }

  #checkKept({ id, isValid }: Sent): void {
    const { world, ledger, history } = this.#setting;
    const isStored = ledger.find(id) !== undefined;
    const letters = ledger.refusedLetters.get(id) ?? 0;
    // A valid message needs a new topic now and then, for which the limit on topics may have no room.
    const isKept = Number(isStored) + letters === 1 && (isValid || !isStored);
    const isCounted = letters === 0 && !isStored && history.machine.refusals.dropped > 0;
    world.check(
      isKept || isCounted,
      () =>
        `${id} is acknowledged, and is ${isStored ? "stored" : "not stored"} with ${letters} dead letters`,
    );
  }
}
