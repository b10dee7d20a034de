/** A simulated connection from a node's bridge to the remote broker. Packets arrive in order, even if their sender has died meanwhile. */
import type {
  BridgeLink,
  LinkEnd,
  LinkListener,
  LinkMessage,
  LinkTerms,
} from "../../../src/services/consumers/bridge/link.ts";
import { type Fact, identityOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import { BRIDGE, PREFIX } from "./bridge-operator.ts";
import type { OtherBroker } from "./other-broker.ts";

export class SimLink implements BridgeLink {
  readonly #broker: OtherBroker;
  readonly #life: Life;
  readonly #listener: LinkListener;
  /** When the last packet of each direction arrives. */
  readonly #arrivalMs = { there: 0, here: 0 };
  /** The messages that wait for a PUBACK. Each has a set for the remote broker's responses, which `ConsumerBook` checks. */
  readonly #unanswered = new Map<Fact, Set<string>>();
  /** The packets that have arrived at the node but have not been read yet. */
  readonly #unread: (() => void)[] = [];
  #sendMax = 0;
  #isQos0 = false;
  #hasSent = false;
  #isPaused = false;
  #isClosed = false;

  constructor(broker: OtherBroker, life: Life, listener: LinkListener) {
    this.#broker = broker;
    this.#life = life;
    this.#listener = listener;
    this.#toBroker(() => broker.connect(this));
  }

  send(message: LinkMessage, done: (refusal: string, isCertain?: boolean) => void): void {
    if (!this.#life.scope.alive) return;
    const { world, ledger, history } = this.#broker.parts;
    const id = identityOf(message);
    const fact = ledger.find(id);
    if (fact === undefined) {
      world.fail(`the bridge echoes ${id}`);
      return;
    }
    const isSame =
      message.topic === PREFIX + fact.topic &&
      message.retain === fact.retain &&
      Buffer.compare(message.payload, payloadOf(id, fact.bytes)) === 0;
    world.check(isSame, () => `the bridge sends ${id} otherwise than it was published`);
    world.check(!this.#unanswered.has(fact), () => `the bridge has ${id} under way twice`);
    world.check(this.#unanswered.size < this.#sendMax, () => `the bridge exceeds the Receive Maximum`);
    const { appliedIndex, consumers } = this.#life.replica.machine;
    const { number, open } = consumers.byName(BRIDGE)!;
    const heard = history.consumers.bridged(number, fact.position, appliedIndex);
    const isProbe = !this.#hasSent && this.#broker.book.isProbe(fact, open);
    this.#hasSent = true;
    this.#unanswered.set(fact, heard);
    this.#tell(`sends ${fact.position}`);
    const puback = (refusal: string, isCertain?: boolean): void => {
      this.#unanswered.delete(fact);
      for (const word of refusal === "" ? ["done"] : ["dead", "failed", "refused"]) heard.add(word);
      done(refusal, isCertain);
    };
    if (this.#isQos0) {
      this.#toBroker(() => this.#broker.takeAtQos0(this, fact));
      // A real link reports success once the socket has taken the packet.
      world.after(0, () => this.#isClosed || puback(""), this.#life.scope);
      return;
    }
    this.#toBroker(() =>
      this.#broker.take(this, fact, isProbe, (...answer) => this.#toNode(() => puback(...answer))),
    );
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#read();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#tell("closes its link");
    this.#toBroker(() => this.#broker.disconnect(this));
    this.#isClosed = true;
    if (this.#unanswered.size !== 1) return;
    for (const [{ position }, heard] of this.#unanswered) {
      this.#broker.book.endedOn(position);
      if (this.#broker.book.isSuspect(position)) heard.add("dead").add("refused");
    }
  }

  connack(terms: LinkTerms): void {
    this.#toNode(() => {
      this.#tell("is linked");
      this.#toBroker(() => this.#broker.subscribe(this));
      this.#listener.connected(terms);
    });
    this.#sendMax = terms.sendMax;
    this.#isQos0 = terms.isQos0 === true;
  }

  suback(): void {
    this.#toNode(() => this.#listener.subscribed(""));
  }

  publish(message: LinkMessage): void {
    const id = identityOf(message);
    this.#toNode(() => {
      this.#tell(`receives ${id}`);
      this.#listener.received(message, () => {
        this.#broker.book.acknowledged(id);
        this.#toBroker(() => this.#broker.puback(this, message));
      });
    });
  }

  hangUp(end: LinkEnd): void {
    this.#toNode(() => {
      this.#tell(`loses its link: ${end.reason}`);
      this.close();
      this.#listener.ended(end);
    });
  }

  #tell(what: string): void {
    this.#broker.parts.world.tell(`n${this.#life.id}`, `bridge ${what}`);
  }

  #toBroker(arrive: () => void): void {
    if (this.#isClosed || !this.#life.scope.alive) return;
    this.#broker.parts.world.after(this.#delayMs("there"), arrive);
  }

  #toNode(read: () => void): void {
    const arrive = (): void => {
      this.#unread.push(read);
      this.#read();
    };
    this.#broker.parts.world.after(this.#delayMs("here"), arrive, this.#life.scope);
  }

  #read(): void {
    while (!this.#isPaused && !this.#isClosed && this.#unread.length > 0) this.#unread.shift()!();
  }

  #delayMs(direction: "there" | "here"): number {
    const { chance, parts } = this.#broker;
    const { nowMs, isCalm } = parts.world;
    const tookMs = chance.around(!isCalm && chance.of(0.02) ? 5 * parts.profile.whimMs : 1);
    this.#arrivalMs[direction] = Math.max(nowMs + tookMs, this.#arrivalMs[direction] + 0.001);
    return this.#arrivalMs[direction] - nowMs;
  }
}
