/**
 * Simulated browser tabs that open, reload and close on any node. While a tab is open, it keeps a presence topic
 * online. Several tabs share a topic, and have different grace periods. This file also changes the permissions of the
 * tabs' users, and turns the `$clients/` announcements on and off.
 */
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import type { Hold } from "../../../src/services/presences.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { ONLINE, type Tab } from "./presence-book.ts";

const TOPICS = ["a", "a", "b", "c"].map((name) => ONLINE + name);
/** The grace periods, as multiples of the mean time between two client actions (`whimMs`). */
const GRACES = [0, 1, 3, 10];
/** The tabs' users. The first never loses its permission, and the second is also blocked at times. */
const USERS = ["steady", "clean", "exact"];
/** The fraction of tabs that are never closed, so that they are still open when their node returns from a partition. */
const STAYING = 0.3;
/** A leader notices within this time that a peer is silent. */
const SILENT_MS = 1_500;

interface Open {
  readonly life: Life;
  readonly hold: Hold;
  readonly stays: boolean;
}

export class SimTabs {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #open = new Map<Tab, Open>();
  #number = 0;
  #nextCutMs = 0;

  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("tabs");
    this.#nodes = nodes;
  }

  get graceMsMax(): number {
    return Math.max(...GRACES) * this.#setting.profile.whimMs;
  }

  /** Describes how the online topics differ from the open tabs, or is `null`. */
  get difference(): string | null {
    const { presences, book } = this.#setting.history;
    for (const { name, user, topic } of this.#open.keys()) {
      if (user !== "" && !book.access.permitsAt(book.access.version, user, "write", topic))
        return `${name} outlives the right of ${user}`;
    }
    return presences.difference;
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

  /** Forgets the tabs of a dead process. A dead process cannot report that its tabs have closed. */
  lost(life: Life): void {
    for (const [tab, open] of this.#open) if (open.life === life) this.#forget(tab, "is lost");
  }

  /** Opens a tab on a topic of its own, and returns a function that closes it. */
  probe(life: Life): () => void {
    const tab = this.#openAt(life, `${ONLINE}probe`, this.graceMsMax);
    return () => this.#close(tab);
  }

  #act(life: Life): void {
    const { profile } = this.#setting;
    const chance = this.#chance;
    const graceMs = chance.pick(GRACES) * profile.whimMs;
    const passing = [...this.#open].filter(([, { stays }]) => !stays).map(([tab]) => tab);
    if (passing.length < profile.tabs && chance.of(0.5)) {
      const tab = this.#openAt(life, chance.pick(TOPICS), graceMs);
      if (chance.of(0.1)) this.#close(tab);
    } else if (passing.length > 0) {
      const tab = chance.pick(passing);
      this.#close(tab);
      if (chance.of(0.3)) this.#openAt(life, tab.topic, graceMs);
    }
    if (profile.hasUsers && life.broker.state.access.isClosed && chance.of(0.4)) this.#changeRight(life);
    if (profile.announcesClients && chance.of(life.broker.state.presences.announcesClients ? 0.03 : 0.5))
      life.submit(
        { kind: "announce-clients", isOn: !life.broker.state.presences.announcesClients },
        () => undefined,
      );
    const hasTabs = [...this.#open.values()].some((open) => open.life === life && open.stays);
    if (hasTabs && chance.of(0.2)) this.#cutOff(life);
  }

  #changeRight(life: Life): void {
    const to = this.#chance.pick(USERS);
    const hasTab = [...this.#open.keys()].some(({ user }) => user === to);
    const op = to !== "steady" && hasTab ? "revoke" : "grant";
    const changes = [{ op, to, right: "write", filter: `${ONLINE}#` }] as const;
    life.submit({ kind: "change-access", changes }, () => undefined);
  }

  /** Isolates a node with tabs until the others declare it dead, which random faults rarely achieve. */
  #cutOff({ id }: Life): void {
    const { world, network, profile } = this.#setting;
    const ms = SILENT_MS + profile.goneAfterMs + this.#chance.between(20, 60) * profile.tickMs;
    if (this.#nodes().length < 3 || world.nowMs < this.#nextCutMs) return;
    if (world.nowMs + ms >= profile.hostileMs) return;
    this.#nextCutMs = world.nowMs + 2 * ms;
    world.tell("net", `cuts off ${id} with its tabs`);
    network.isolate(id, this.#nodes());
    world.after(ms, () => network.heal());
  }

  #openAt(life: Life, topic: string, graceMs: number): Tab {
    const { world, history, profile } = this.#setting;
    const identity = this.#loginFor(life, topic);
    this.#number += 1;
    const tab = { name: `tab${this.#number}`, topic, user: identity.user, graceMs };
    world.tell(tab.name, `opens at n${life.id}: ${JSON.stringify(tab)}`);
    history.presences.opens(tab);
    const ended = (): void => {
      if (!life.scope.alive) return;
      world.check(tab.user !== "steady", () => `presence: ${tab.name} is ended, and has lost no right`);
      world.counts["tabs ended by a revocation"] += 1;
      this.#forget(tab, "has lost its right");
    };
    const hold = life.presences.hold({ topic, info: tab.name, graceMs, identity, clientId: "", ended });
    const stays = this.#open.size < profile.tabs && topic !== TOPICS[0] && this.#chance.of(STAYING);
    this.#open.set(tab, { life, hold, stays });
    return tab;
  }

  /** Returns a user who may write to the topic, as a server would check. The fallback is the anonymous user, who may write to every topic. */
  #loginFor({ broker }: Life, topic: string): Identity {
    const { access } = broker.state;
    const user = this.#chance.pick(USERS);
    const identity = { ...ANONYMOUS_IDENTITY, by: "password", user, revision: access.revision } as const;
    const mayHold =
      access.isClosed && access.admits(identity) && access.permissionsOf(identity, "").mayWrite(topic);
    return mayHold ? identity : ANONYMOUS_IDENTITY;
  }

  #close(tab: Tab): void {
    const open = this.#open.get(tab);
    if (open === undefined) return;
    this.#forget(tab, "closes");
    open.hold.release();
  }

  #forget(tab: Tab, how: string): void {
    this.#setting.world.tell(tab.name, how);
    this.#setting.history.presences.closes(tab);
    this.#open.delete(tab);
  }
}
