/** One simulated process of an edge or a worker. It runs the product's `EdgeCore` and MQTT server, and checks their state. */
import type { Duplex } from "node:stream";
import type { Identity } from "../../../src/base/access/model.ts";
import { JangadaError, PAUSED } from "../../../src/base/errors.ts";
import { startCore, stopCore } from "../../../src/node/core.ts";
import { EdgeCore } from "../../../src/node/edge-core.ts";
import type { MqttServer } from "../../../src/protocols/mqtt/server.ts";
import type { FeedSocket } from "../../../src/replica/feed/link.ts";
import type { Mirror } from "../../../src/replica/feed/mirror.ts";
import type { LocalBroker } from "../../../src/replica/local-broker.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import type { ConsumerPort } from "../../../src/services/consumers/consumers.ts";
import type { PresenceService } from "../../../src/services/presences.ts";
import type { Requests } from "../../../src/services/requests/requests.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { intercept, type Life, watchEffects } from "../nodes/life.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { createSimAuthenticator, createSimEdge } from "../nodes/sim-edge.ts";
import { simServingPorts } from "../nodes/sim-ports.ts";
import { topicsMaxOf } from "../profile.ts";
import { watchEvictions } from "../retention/eviction-observer.ts";
import type { Chance } from "../world/chance.ts";
import { Scope } from "../world/event-queue.ts";
import { SimClock } from "../world/sim-clock.ts";
import { SimFeedLink } from "./sim-feed-link.ts";

export interface EdgeLifeOptions {
  readonly name: string;
  readonly setting: Setting;
  /** The node that a worker belongs to, or `null` for a standalone edge. */
  readonly node: MemberLife | null;
  /** The addresses of `--edge-of`. */
  readonly members: readonly string[];
  /** Returns the member that currently listens at an address. */
  readonly memberAt: (address: string) => MemberLife | null;
}

export class EdgeLife implements Life {
  readonly id: string;
  readonly scope = new Scope();
  readonly node: MemberLife | null;
  readonly replica: Mirror;
  readonly cluster: EdgeCore;
  readonly broker: LocalBroker;
  readonly consumers: ConsumerPort;
  readonly presences: PresenceService;
  readonly requests: Requests;
  readonly isAlone = false;
  isServing = false;
  wallOffsetMs = 0;
  /** The newest link to a member, which may be closed. */
  link: SimFeedLink | null = null;
  readonly #options: EdgeLifeOptions;
  readonly #chance: Chance;
  readonly #clock: SimClock;
  readonly #mqtt: MqttServer;
  /** The members that this edge has been linked to. */
  readonly #members = new Set<MemberLife>();
  #failedReads = 0;

  constructor(options: EdgeLifeOptions) {
    const { name: id, setting, node, members } = options;
    const { world, profile } = setting;
    this.id = id;
    this.node = node;
    this.#options = options;
    this.#chance = world.chance.stream(id);
    this.#clock = new SimClock(world, this.scope, () => this.wallOffsetMs);
    const host = { id, setting, scope: this.scope, clock: this.#clock, explains: this.explains };
    const random = seededRandom(this.#chance.whole(0, 2 ** 31));
    const ports = simServingPorts(host);
    intercept(ports.lifecycle, "fail", (fail) => (error) => {
      fail(error);
      if (this.scope.alive) world.fail(`${id} stopped by itself: ${error.message}`);
    });
    const core = new EdgeCore({
      ...ports,
      config: {
        nodeId: id,
        autoCreate: true,
        payloadBytesMax: 2 ** 20,
        topicsMax: topicsMaxOf(host.setting.profile),
      },
      sender: { send: () => this.#forbidden("pushes"), close: () => undefined },
      dialer: { open: () => this.#forbidden("opens the link of a bridge") },
      random,
      members,
      dial: (address) => this.#dial(address),
      isWorker: node !== null,
      clusterVersion: NEWEST_CLUSTER_VERSION,
      facts: () => ({ version: "0.0.0", mqtt: "", http: "", clients: 0 }),
    });
    this.cluster = core;
    this.replica = core.mirror;
    this.broker = core.serving.broker;
    this.consumers = core.serving.consumers.pulls;
    this.requests = core.serving.requests;
    this.presences = core.serving.presences;
    watchEffects(setting, this, core.serving);
    watchEvictions(setting, this, core.serving);
    setting.history.proposals.watch(core.uplink);
    this.#watchFeed();
    this.#mqtt = createSimEdge({
      broker: this.broker,
      authenticator: createSimAuthenticator({ ...host, incarnation: 0 }, this.broker),
      clock: this.#clock,
      random,
      packetIds: profile.packetIds,
      onError: (text, error) => world.check(this.explains(error), () => `${id}: ${text}`),
    });
    ports.lifecycle.onCutOff = (reason) => this.#mqtt.sendAway(reason);
    ports.lifecycle.onPause = () => this.#mqtt.sendAway(PAUSED);
  }

  /** A view of the edge's store. A message counts as removed as soon as a member has reported that, even if the edge does not know it yet. */
  get store(): Life["store"] {
    const { store } = this.cluster;
    const shown = (id: number): number[] => [...this.#members].map((it) => it.shownFloors.get(id) ?? 0);
    return {
      lastPosition: store.lastPosition,
      trimmedThrough: (topics) =>
        Math.max(store.trimmedThrough(topics), ...("ids" in topics ? topics.ids.flatMap(shown) : [])),
    };
  }

  /** The incarnation according to the edge's own state, or 0 while it is not admitted. */
  get incarnation(): number {
    return this.replica.machine.origins.lastOf(this.id).incarnation;
  }

  get isFed(): boolean {
    return this.cluster.uplink.trouble === null;
  }

  async start(): Promise<void> {
    await startCore(this.cluster);
    await this.#mqtt.start();
    this.isServing = true;
    this.#options.setting.world.tell(this.id, `serves, applied ${this.replica.machine.appliedIndex}`);
  }

  setClock(offsetMs: number): void {
    const { world } = this.#options.setting;
    this.wallOffsetMs = offsetMs;
    world.fault("wall clock jump");
    world.tell(this.id, `its wall clock is wrong by ${offsetMs} ms`);
  }

  /** Stops the edge cleanly, as SIGTERM does. */
  async stop(): Promise<void> {
    this.isServing = false;
    const errors = await stopCore(this.cluster, [this.#mqtt]);
    if (errors.length > 0) throw errors[0];
  }

  /** Returns whether an error is expected. Errors are expected only after a read from a member has failed. */
  readonly explains = (error: unknown): boolean =>
    this.#failedReads > 0 && error instanceof JangadaError && /^(not_ready|shutting_down)$/.test(error.code);

  attach(stream: Duplex): void {
    this.#mqtt.attach(stream, "client");
  }

  submit(command: Command, done: Done, identity?: Identity): void {
    this.broker.submit(command, (result) => this.scope.alive && done(result), identity);
  }

  /** Checks that the edge's state equals the members' state at the same log index. */
  inspect(): void {
    const { world, history } = this.#options.setting;
    const { machine } = this.replica;
    const { appliedIndex, head } = machine;
    if (machine.streamTag === "") return;
    world.counts["states of edges compared"] += 1;
    world.check(
      appliedIndex <= history.lastIndex && machine.stateHash() === history.stateHashAt(appliedIndex),
      () => `${this.id} has another state at entry ${appliedIndex} than the history gives`,
    );
    const { lastPosition } = this.store;
    world.check(lastPosition === head, () => `${this.id} ends at ${lastPosition}, its state at ${head}`);
  }

  /** Returns whether one of the edge's addresses leads to a member that is not in `ids`. */
  knowsOtherThan(ids: readonly string[]): boolean {
    const { members, memberAt } = this.#options;
    return members.some((address) => !ids.includes(memberAt(address)?.id ?? ""));
  }

  #forbidden(what: string): never {
    this.#options.setting.world.fail(`${this.id} ${what}, which only members do`);
    throw new Error(`an edge ${what}`);
  }

  async #dial(address: string): Promise<FeedSocket> {
    const { setting, memberAt } = this.#options;
    const { world, network } = setting;
    await this.#clock.sleep(this.#chance.around(3 * network.delayMs));
    const member = this.node ?? memberAt(address);
    if (member?.takesEdges !== true) throw new Error("the connection was refused");
    const isReached = network.isOpen(this.id, member.id) && network.isOpen(member.id, this.id);
    if (this.node === null && (!isReached || member.scope.pausedUntilMs > world.nowMs)) {
      await this.#clock.sleep(4 * this.cluster.ports.limits.feed.beatMs);
      throw new Error("it did not answer");
    }
    const link = new SimFeedLink(setting, this.#chance, this, member, this.node !== null);
    if (this.isServing && this.link?.atMember.process.id !== member.id)
      world.counts["changes of member"] += 1;
    this.link = link;
    this.#members.add(member);
    world.tell(this.id, `dials n${member.id} at entry ${this.replica.machine.appliedIndex}`);
    world.after(0, () => member.feeds.attach(link.atMember, this.node !== null), member.scope);
    return link.atEdge;
  }

  #watchFeed(): void {
    const { world, history } = this.#options.setting;
    intercept(this.replica, "apply", (apply) => (entries, stepBytesMax) => {
      for (const entry of entries) history.mirrored(this.id, entry);
      return apply(entries, stepBytesMax);
    });
    intercept(this.replica, "load", (load) => (chunks) => {
      if (this.isServing) world.counts["states loaded again"] += 1;
      load(chunks);
      world.tell(this.id, `has loaded the state at entry ${this.replica.machine.appliedIndex}`);
      this.inspect();
    });
    intercept(this.cluster.uplink, "ask", (ask) => (method, params, patienceMs) => {
      const answer = ask(method, params, patienceMs);
      if (method !== "read") return answer;
      world.counts["pages read from a member"] += 1;
      return answer.catch((error: unknown) => {
        this.#failedReads += 1;
        throw error;
      });
    });
  }
}
