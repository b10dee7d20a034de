/**
 * Checks the messages under `$clients/`, which announce when an MQTT client connects or disconnects. Each client's
 * messages must alternate between the two. After every log entry, the retained messages must list exactly the connected
 * clients and their nodes. While announcements are turned off, there must be no retained message.
 */
import type { Envelope } from "../../../src/state-machine/command.ts";
import { type Applied, nodeOfProcess } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { CLIENTS } from "../checkers/ledger.ts";
import type { SessionBook } from "../checkers/session-book.ts";
import type { World } from "../world/world.ts";

interface Announcement {
  readonly clientId: string;
  readonly connected: boolean;
  readonly node: string;
  readonly reason: string | null;
}

function announcementOf({ payload }: StoredMessage): Announcement {
  return JSON.parse(Buffer.from(payload).toString());
}

export class ClientBook {
  readonly #world: World;
  readonly #machine: Machine;
  readonly #sessions: SessionBook;
  /** The clients whose newest announcement says that they are connected. */
  #connected = new Set<string>();
  #isOn = false;

  constructor(world: World, machine: Machine, sessions: SessionBook) {
    this.#world = world;
    this.#machine = machine;
    this.#sessions = sessions;
  }

  /** Checks a committed batch. `SessionBook` must have applied it first. */
  applied({ commands }: Envelope, { effects }: Applied): void {
    const switches = commands.flatMap((it) => (it.kind === "announce-clients" ? [it.isOn] : []));
    const isSwitched = switches.includes(!this.#isOn);
    this.#isOn = switches.at(-1) ?? this.#isOn;
    const messages = effects
      .flatMap((effect) => (effect.kind === "append" ? effect.messages : []))
      .filter(({ topic }) => topic.name.startsWith(CLIENTS));
    // If this batch turned announcements on or off, the order of its effects is unknown, so reload the list of connected clients.
    if (isSwitched) this.#connected = new Set(this.#sessions.connections().keys());
    else for (const message of messages) this.#alternates(message);
    if (this.#isOn || isSwitched) this.#compareRetained();
  }

  #alternates(message: StoredMessage): void {
    const world = this.#world;
    const { clientId, connected, reason } = announcementOf(message);
    world.counts["clients announced"] += 1;
    world.check(this.#isOn, () => `clients: ${clientId} is announced while that is off`);
    world.check(
      message.topic.name === CLIENTS + clientId && connected === (reason === null),
      () => `clients: ${message.topic.name} has ${Buffer.from(message.payload)}`,
    );
    world.check(
      connected !== this.#connected.has(clientId),
      () => `clients: ${clientId} ${connected ? "comes" : "goes"} twice in a row`,
    );
    if (connected) this.#connected.add(clientId);
    else this.#connected.delete(clientId);
  }

  #compareRetained(): void {
    const retained = this.#machine.retained
      .matching([`${CLIENTS}#`], this.#machine.timeMs)
      .map(announcementOf);
    const said = retained
      .filter(({ connected }) => connected || !this.#isOn)
      .map(({ clientId, node }) => `${clientId} at ${node}`);
    const connections = this.#isOn ? [...this.#sessions.connections()] : [];
    const real = connections.map(([clientId, owner]) => `${clientId} at ${nodeOfProcess(owner)}`);
    this.#world.check(
      String(said.sort()) === String(real.sort()),
      () => `clients: [${said}] are retained where [${real}] are due`,
    );
  }
}
