/**
 * One simulated process of a member, from its start until it crashes or stops. It runs the product's node and MQTT
 * server with a simulated clock, disk and network, and reports what they do to the checkers. Anything that it does
 * after it has ended is ignored.
 */

import type { Duplex } from "node:stream";
import { ClusterError } from "../../../cluster/base/errors.ts";
import type { RaftNode } from "../../../cluster/node.ts";
import type { Identity } from "../../../src/base/access/model.ts";
import { PAUSED } from "../../../src/base/errors.ts";
import { type Core, createCore, startCore, stopCore } from "../../../src/node/core.ts";
import type { MqttServer } from "../../../src/protocols/mqtt/server.ts";
import type { Replica } from "../../../src/replica/applying/replica.ts";
import type { ClusterControl } from "../../../src/replica/cluster-control.ts";
import type { Feeds } from "../../../src/replica/feed/feeds.ts";
import type { LocalBroker } from "../../../src/replica/local-broker.ts";
import type { StorageSpace } from "../../../src/replica/storage.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import type { ConsumerPort } from "../../../src/services/consumers/consumers.ts";
import type { PresenceService } from "../../../src/services/presences.ts";
import type { Requests } from "../../../src/services/requests/requests.ts";
import type { RetentionControl } from "../../../src/services/retention/control.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import type { ReadPage } from "../../../src/store/message-store.ts";
import { UNKNOWN_TOPIC } from "../../../src/store/repairs.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { changeAt } from "../checkers/history.ts";
import { hasSmallBacklogs, isAlone, retentionSettingsOf } from "../profile.ts";
import { watchEmptyTopics } from "../retention/empty-topic-observer.ts";
import { watchEvictions } from "../retention/eviction-observer.ts";
import { RemovalObserver } from "../retention/removal-observer.ts";
import type { Scope } from "../world/event-queue.ts";
import { Crashed } from "../world/world.ts";
import { intercept, type Life, watchEffects } from "./life.ts";
import type { Host } from "./setting.ts";
import { createSimAuthenticator, createSimEdge } from "./sim-edge.ts";
import { simPorts } from "./sim-ports.ts";

/** The error codes with which a node stops because it may no longer be a member. */
const EXPELLING: ReadonlySet<string> = new Set(["member_removed", "member_wiped", "member_outdated"]);

export class MemberLife implements Life {
  readonly scope: Scope;
  readonly replica: Replica;
  readonly store: MemberStore;
  readonly raft: RaftNode;
  readonly cluster: ClusterControl;
  readonly broker: LocalBroker;
  readonly consumers: ConsumerPort;
  readonly presences: PresenceService;
  readonly requests: Requests;
  readonly feeds: Feeds;
  readonly removals: RemovalObserver;
  isServing = false;
  /** Whether the member accepts connections from edges. It does so even while a full disk has paused it. */
  takesEdges = false;
  /** A counter that increases at the start and the end of each restore. It is odd while a snapshot replaces the state. */
  restores = 0;
  /** By topic id, the highest position that this member has reported to a reader as removed. It is recorded only in runs with edges. */
  readonly shownFloors = new Map<number, number>();
  readonly #host: Host;
  readonly retention: RetentionControl;
  readonly #core: Core;
  readonly #mqtt: MqttServer;
  /** The first error with which the node stopped by itself. */
  #failure: Error | null = null;

  constructor(host: Host, spaceOf: (life: MemberLife) => StorageSpace) {
    this.#host = host;
    this.scope = host.scope;
    const { world, profile, endpoint, otherBroker } = host.setting;
    const ports = simPorts(host, spaceOf(this), {
      sender: endpoint.senderOf(this),
      dialer: otherBroker.dialerOf(this),
    });
    intercept(ports.lifecycle, "fail", (fail) => (error) => {
      fail(error);
      this.#failed(error);
    });
    Object.assign(ports.config, retentionSettingsOf(profile, host.id));
    if (hasSmallBacklogs(profile)) ports.metrics.sessionMessagesLost.inc = () => undefined;
    this.#core = createCore(ports);
    const { member, serving } = this.#core;
    this.retention = member.maintenance.retention.rules;
    this.replica = member.replica;
    this.store = ports.storage.store;
    this.raft = member.raft;
    this.cluster = member.cluster;
    this.feeds = member.feeds;
    this.broker = serving.broker;
    this.consumers = serving.consumers.pulls;
    this.requests = serving.requests;
    this.presences = serving.presences;
    this.#watchEntries();
    this.removals = new RemovalObserver(host.setting, this, serving.clock);
    if (profile.hasEdges) this.#watchGaps();
    host.setting.history.proposals.watch(this.raft);
    watchEffects(host.setting, this, serving);
    watchEvictions(host.setting, this, serving);
    watchEmptyTopics(host.setting, this, serving);
    this.#mqtt = createSimEdge({
      broker: this.broker,
      authenticator: createSimAuthenticator(host, this.broker),
      clock: host.clock,
      random: seededRandom(Math.floor(host.random.unit() * 2 ** 31)),
      packetIds: profile.packetIds,
      onError: (text, error) => {
        if (!host.explains(error)) world.fail(`node ${host.id}: ${text}`);
      },
    });
    ports.lifecycle.onCutOff = (reason) => this.#mqtt.sendAway(reason);
    ports.lifecycle.onPause = () => {
      world.fault("member pauses for lack of room");
      this.#mqtt.sendAway(PAUSED);
    };
  }

  get id(): string {
    return this.#host.id;
  }

  get isAlone(): boolean {
    return isAlone(this.#host.setting.profile);
  }

  /** Resolves when the member serves. Rejects with the product's startup error, or with `Crashed` if that error was already reported. */
  async start(): Promise<void> {
    const { clock, setting } = this.#host;
    try {
      await startCore(this.#core);
    } catch (error) {
      throw error === this.#failure ? new Crashed() : error;
    }
    await this.#mqtt.start();
    this.takesEdges = true;
    while (this.raft.diskPressure.isPaused) await clock.sleep(setting.profile.tickMs);
    this.isServing = true;
  }

  /** Stops the member cleanly, as SIGTERM does. */
  async stop(): Promise<void> {
    this.isServing = false;
    this.takesEdges = false;
    const errors = await stopCore(this.#core, [this.#mqtt]);
    if (errors.length > 0) throw errors[0];
  }

  explains(error: unknown): boolean {
    return this.#host.explains(error);
  }

  attach(stream: Duplex): void {
    this.#mqtt.attach(stream, "client");
  }

  submit(command: Command, done: Done, identity?: Identity): void {
    this.broker.submit(command, (result) => this.scope.alive && done(result), identity);
  }

  #failed(error: Error): void {
    if (!this.scope.alive || error instanceof Crashed) return;
    this.#failure ??= error;
    const host = this.#host;
    if (error instanceof ClusterError && EXPELLING.has(error.code)) host.onExpelled(error.code);
    else if (host.explains(error)) host.onDiskFailed(error);
    else host.setting.world.fail(`node ${host.id} stopped by itself: ${error.message}`);
  }

  #watchGaps(): void {
    const { store, replica } = this;
    const noted = <Page extends ReadPage | null>(page: Page): Page => {
      if (page === null || page.trimmedThrough === 0) return page;
      for (const id of [UNKNOWN_TOPIC, ...Array.from(replica.machine.topics.all(), (topic) => topic.id)])
        this.shownFloors.set(id, store.trimmedThrough({ ids: [id] }));
      return page;
    };
    intercept(store, "readRecent", (readRecent) => (query) => noted(readRecent(query)));
    intercept(store, "read", (read) => (query) => read(query).then(noted));
  }

  /** Records every entry in the history before it is applied. */
  #watchEntries(): void {
    const { id, clusterVersion, setting } = this.#host;
    const { world, history } = setting;
    const { log } = this.#core.ports.storage;
    intercept(this.replica, "apply", (apply) => (entries) => {
      if (!this.scope.alive) throw new Crashed();
      history.begins(id, entries[0]?.index ?? 0);
      for (const entry of entries)
        history.applied(id, entry, entry.data.byteLength > 0 ? null : changeAt(log, entry.index));
      apply(entries);
      const adopted = this.replica.machine.clusterVersion;
      world.check(
        adopted <= clusterVersion,
        () => `upgrade: node ${id} supports cluster version ${clusterVersion}, but ${adopted} is adopted`,
      );
    });
    intercept(this.replica, "restore", (restore) => async (source) => {
      this.restores += 1;
      await restore(source);
      this.restores += 1;
    });
    intercept(this.replica, "shed", (shed) => () => {
      world.fault("member sheds its messages");
      return shed();
    });
  }
}
