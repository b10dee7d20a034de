/**
 * A simulated MQTT device that checks that wills are published when a connection to an edge is lost. It stays connected
 * for as long as it can. It then reconnects with a new client id, so that the old connection is not ended by a session
 * takeover. Instead the edge must end that connection, or the leader must if the edge is gone. Each will must be
 * published exactly once.
 */

import { contentTypeOf } from "../checkers/ledger.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export class Device {
  readonly name: string;
  /** When set, the device makes no more connections. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #edges: () => readonly Life[];
  readonly #wills: string[] = [];
  #connection: MqttConnection | null = null;

  constructor(name: string, setting: Setting, edges: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`device ${name}`);
    this.#edges = edges;
    this.#live();
  }

  /** Describes a connection on which the log and the edge disagree, or a missing will. It is `null` if there is none. */
  get lacks(): string | null {
    const { history, ledger } = this.#setting;
    for (const will of this.#wills) {
      const stay = history.book.stayOf(will);
      const isOpen = this.#connection !== null && will === this.#wills.at(-1);
      if (isOpen && stay?.isOver !== false) return `the end of the connection of ${will}`;
      if (!isOpen && stay !== undefined && ledger.find(will) === undefined) return `its will ${will}`;
    }
    return null;
  }

  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(2 * profile.whimMs), () => {
      if (this.isCalm) return;
      const edges = this.#edges();
      if (this.#connection === null && edges.length > 0) this.#connect(this.#chance.pick(edges));
      this.#live();
    });
  }

  #connect(edge: Life): void {
    const { world } = this.#setting;
    const will = `${this.name}-w${this.#wills.length + 1}`;
    this.#wills.push(will);
    world.tell(this.name, `connects to ${edge.id} with ${will}`);
    const closed = (): void => {
      world.tell(this.name, "is cut off");
      this.#connection = null;
    };
    this.#connection = new MqttConnection(world, this.#chance, edge, 1, { packet: () => undefined, closed });
    this.#connection.send({
      cmd: "connect",
      protocolVersion: 5,
      clientId: will,
      clean: true,
      keepalive: 0,
      will: {
        topic: "keep/a",
        payload: Buffer.from(will),
        qos: 1,
        properties: { contentType: contentTypeOf(will) },
      },
    });
  }
}
