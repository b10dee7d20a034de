/** Simulated clients that start timers before an idle period: expiries, delays and grace periods. `TimeBook` checks that none ends early. */
import { ANONYMOUS_IDENTITY } from "../../../src/base/access/model.ts";
import type { Hold } from "../../../src/services/presences.ts";
import { DELAYED } from "../delays/delay-book.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { ONLINE } from "../presence/presence-book.ts";
import { PRECISION_MS } from "../time/time-book.ts";
import type { Chance } from "../world/chance.ts";
import { Guest } from "./guest.ts";

const SECONDS = [2, 3, 12, 25];
export const SLEEP_MS_MAX = 1_000 * Math.max(...SECONDS);

export class Sleepers {
  readonly #name: string;
  readonly #setting: Setting;
  readonly #luck: Chance;
  readonly #guest: Guest;
  readonly #closeTab: () => void;

  /** Connects an MQTT client with a persistent session and a delayed will, and opens a simulated browser tab for presence. */
  constructor(name: string, setting: Setting, place: Life, luck: Chance) {
    this.#name = name;
    this.#setting = setting;
    this.#luck = luck;
    this.#guest = new Guest(setting.world, luck, place, {
      clientId: name,
      properties: { sessionExpiryInterval: luck.pick(SECONDS) },
      will: {
        topic: "keep/b",
        payload: Buffer.from(`${name}-w1`),
        properties: { willDelayInterval: luck.pick(SECONDS) },
      },
    });
    this.#closeTab = setting.profile.tabs > 0 ? this.#openTab(place) : () => undefined;
  }

  async arrive(): Promise<void> {
    await this.#guest.hears("connack");
  }

  /** Publishes a delayed message and a retained message with an expiry, and disconnects. Checks that the retained message does not expire early. */
  leave(nodes: () => readonly Life[]): void {
    const { world, history, ledger } = this.#setting;
    const [id, topic] = [`${this.#name}-brief`, `lull/${this.#name}`];
    const seconds = this.#luck.pick(SECONDS);
    history.time.expires(id, 1_000 * seconds);
    this.#guest.publish(topic, id, { retain: true, properties: { messageExpiryInterval: seconds } });
    this.#guest.publish(`$delayed/${this.#luck.pick(SECONDS)}/keep/b`, DELAYED + this.#name);
    this.#guest.connection.end(true);
    this.#closeTab();
    world.after(1_000 * seconds - PRECISION_MS, () => {
      const expiresAtMs = ledger.find(id)?.expiresAtMs;
      if (expiresAtMs === undefined || !history.time.isTrue) return;
      for (const life of nodes()) {
        const earlyMs = life.broker.nowMs() - expiresAtMs + PRECISION_MS;
        world.check(
          earlyMs <= PRECISION_MS,
          () => `time: the life of the message ${id} ends ${earlyMs} ms early at ${life.id}`,
        );
      }
    });
  }

  #openTab({ presences, scope }: Life): () => void {
    const { world, history } = this.#setting;
    const name = this.#name;
    const tab = { name, topic: ONLINE + name, user: "", graceMs: 1_000 * this.#luck.pick(SECONDS) };
    const ended = (): void => world.fail(`presence: ${name} is ended, and has lost no right`);
    history.presences.opens(tab);
    const hold: Hold = presences.hold({
      ...tab,
      info: name,
      identity: ANONYMOUS_IDENTITY,
      clientId: "",
      ended,
    });
    return () => {
      history.presences.closes(tab);
      world.after(0, () => hold.release(), scope);
    };
  }
}
