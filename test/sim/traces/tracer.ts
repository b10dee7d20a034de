/**
 * A simulated operator who traces messages at any member or edge, as `GET /trace` does. No answer may be false:
 *
 * - "acknowledged": the reader has received the message and has sent its acknowledgement.
 * - "dropped" and "not_subscribed": the reader has not received it, and never will.
 * - "pending": no earlier trace said "acknowledged", and it does not last once the reader has everything.
 *
 * The readers are MQTT clients, shared subscriptions, consumers, webhooks, and the remote broker of a bridge.
 */
import { JangadaError } from "../../../src/base/errors.ts";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { traceConsumer } from "../../../src/services/consumers/consumer-trace.ts";
import { messageAt } from "../../../src/services/find-message.ts";
import { traceClient } from "../../../src/services/trace/client-trace.ts";
import { subscriptionsTo } from "../../../src/services/trace/session-trace.ts";
import { traceShared } from "../../../src/services/trace/shared-trace.ts";
import { sourceFor } from "../../../src/services/trace/trace.ts";
import { isRecorded, type TraceSource, type Verdict } from "../../../src/services/trace/verdict.ts";
import { isBridgeDestination } from "../../../src/state-machine/consumers/consumer-view.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { contentTypeOf, type Fact } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import { calmly, type Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { Crashed } from "../world/world.ts";
import { DEVICE_PREFIX } from "./commanded-device.ts";
import type { Receipt } from "./receipts.ts";

/** How many of the newest messages count as recent, and are traced most often. */
const RECENT = 30;
/** How many of the newest messages are traced after the faults. */
const SWEPT = 100;
const SWEEPS_MAX = 20;
const SWEEP_MS = 1_000;

export class Tracer {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  /** When a trace first said that an MQTT reader had acknowledged a message. */
  readonly #acknowledgedMs = new Map<Receipt, number>();

  /** `nodes` returns the processes that currently accept clients. */
  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("tracer");
    this.#nodes = nodes;
  }

  start(): void {
    const { world, profile, ledger } = this.#setting;
    const chance = this.#chance;
    world.after(chance.around(calmly(this.#setting, 2 * profile.whimMs)), () => {
      if (world.isCalm) return;
      const lives = this.#nodes();
      const { facts } = ledger;
      if (lives.length > 0 && facts.length > 0) {
        const recent = facts.slice(-RECENT);
        void this.#trace(
          chance.pick(lives),
          [recent, recent, recent, facts, facts].map((some) => chance.pick(some)),
        );
      }
      this.start();
    });
  }

  /** Traces the newest messages once all clients have everything, until none is pending for these clients. */
  async sweep(clients: readonly string[]): Promise<void> {
    const { world, ledger } = this.#setting;
    const facts = ledger.facts.slice(-SWEPT);
    let left = ["every message"];
    for (let round = 0; round < SWEEPS_MAX && left.length > 0 && world.violation === null; round += 1) {
      const lives = this.#nodes();
      let isOver = false;
      if (lives.length > 0)
        void this.#trace(this.#chance.pick(lives), facts).then((pending) => {
          left = pending?.filter(({ reader }) => clients.includes(reader)).map(({ claim }) => claim) ?? left;
          isOver = true;
        });
      await world.runUntil(world.nowMs + 10 * SWEEP_MS, () => isOver);
      if (left.length > 0) await world.runUntil(world.nowMs + SWEEP_MS);
    }
    world.check(left.length === 0, () => `the clients have everything, but ${left[0]}`);
  }

  /** Returns the answers that were "pending", or `null` if the node could not answer. */
  async #trace(life: Life, facts: readonly Fact[]): Promise<{ reader: string; claim: string }[] | null> {
    const { world } = this.#setting;
    const pending: { reader: string; claim: string }[] = [];
    const askedMs = world.nowMs;
    try {
      await life.cluster.readBarrier();
      for (const { position, topic, id } of facts) {
        const message =
          position > life.broker.head ? undefined : await messageAt(life.broker, position, topic);
        if (message === undefined) continue;
        const source = await sourceFor(life.broker, message, () => life.cluster.readBarrier());
        if (!life.scope.alive) return null;
        this.#traceConsumers(source, message);
        // An MQTT client tells messages apart by their content type, which is not unique for some, such as schedules.
        if (message.contentType !== contentTypeOf(id)) continue;
        for await (const [reader, verdict] of this.#mqttVerdicts(source, message)) {
          if (!life.scope.alive) return null;
          const claim = `a trace at ${life.id} says that ${id} at ${position} is ${describe(verdict)} for ${reader}`;
          this.#checkMqtt(world.receipts.ofMqtt(reader, topic, message.contentType), verdict, claim, askedMs);
          if (verdict.state === "pending") pending.push({ reader, claim });
        }
      }
    } catch (error) {
      const isRefusal = error instanceof JangadaError && error.code !== "internal";
      const isExplained = isRefusal || error instanceof Crashed || !life.isServing || life.explains(error);
      world.check(isExplained, () => `a trace at ${life.id} fails: ${String(error)}`);
      return null;
    }
    return pending;
  }

  async *#mqttVerdicts(
    source: TraceSource,
    message: StoredMessage,
  ): AsyncIterable<[reader: string, Verdict]> {
    const { counts, receipts } = this.#setting.world;
    for (const group of [...source.state.shares.byNumber.values()])
      if (
        filterMatches(group.filter, message.topic.name) &&
        source.state.shares.byNumber.get(group.number) === group
      ) {
        counts["traces of shared subscriptions"] += 1;
        yield [`$share/${group.share}/${group.filter}`, traceShared(source, message, group)];
      }
    for (const client of [...receipts.clients]) {
      const isDue = isDueAtQos1(source, message, client);
      const verdict = await traceClient(source, message, client);
      if (isDue) {
        const kind = client.startsWith(DEVICE_PREFIX) ? "unreliable devices" : "persistent sessions";
        counts[`QoS 1 traces of ${kind}`] += 1;
        if (verdict.state === "unknown") counts[`unknown QoS 1 traces of ${kind}`] += 1;
      }
      yield [client, verdict];
    }
  }

  #checkMqtt(receipt: Receipt, verdict: Verdict, claim: string, askedMs: number): void {
    const { world } = this.#setting;
    this.#check(receipt, verdict, claim);
    if (verdict.state === "acknowledged" && !this.#acknowledgedMs.has(receipt))
      this.#acknowledgedMs.set(receipt, world.nowMs);
    if (verdict.state === "pending")
      world.check(
        (this.#acknowledgedMs.get(receipt) ?? askedMs) >= askedMs,
        () => `${claim}, after one said acknowledged`,
      );
    if (!isLoss(verdict)) return;
    receipt.claimedLost = claim;
    // Any client may join a shared subscription later and get its backlog, so only the past counts here.
    world.check(
      (receipt.sharedAtMs ?? askedMs) >= askedMs,
      () => `${claim}, which has received it through its shared subscription`,
    );
  }

  /** An operator can rewind a consumer, so its answers are checked only against the past. Nobody rewinds the bridge. */
  #traceConsumers(source: TraceSource, message: StoredMessage): void {
    const { receipts, counts } = this.#setting.world;
    const { position, topic } = message;
    for (const consumer of source.state.consumers.all()) {
      const { number, name, settings } = consumer;
      if (!settings.filters.some((it) => filterMatches(it, topic.name))) continue;
      const kind = isBridgeDestination(settings.destination) ? "bridge" : "consumer";
      const verdict = traceConsumer(source, message, consumer);
      const claim = `a trace says that ${position} is ${describe(verdict)} for the ${kind} ${name}`;
      const receipt = receipts.ofConsumer(number, position);
      counts[`traces of ${kind}s`] += 1;
      this.#check(receipt, verdict, claim);
      if (kind === "bridge" && isLoss(verdict) && verdict.reason !== "dead_letter")
        receipt.claimedLost = claim;
    }
  }

  #check(receipt: Receipt, { state, reason }: Verdict, claim: string): void {
    const { world } = this.#setting;
    world.counts[`traced as ${state}`] += 1;
    if (reason === "removed") world.counts["traces into a gap"] += 1;
    if (state === "acknowledged")
      world.check(receipt.isAcknowledged, () => `${claim}, which never acknowledged it`);
    if (state !== "dropped" && state !== "not_subscribed") return;
    if (reason === "rejected") world.check(receipt.isRejected, () => `${claim}, which never rejected it`);
    // A dead letter is the outcome of deliveries, which `ConsumerBook` checks.
    else if (reason !== "dead_letter")
      world.check(
        !receipt.isReceived && !receipt.isReceivedRetained,
        () => `${claim}, which has received it`,
      );
  }
}

function isLoss({ state }: Verdict): boolean {
  return state === "dropped" || state === "not_subscribed";
}

function describe({ state, reason }: Verdict): string {
  return `${state} (${reason})`;
}

/** Returns whether the client's persistent session has been subscribed to the message at QoS 1 or 2 ever since. */
function isDueAtQos1(source: TraceSource, message: StoredMessage, client: string): boolean {
  const session = source.state.sessions.byClientId(client);
  if (session === undefined || message.qos === 0 || !isRecorded(source, message)) return false;
  return subscriptionsTo(session, message.topic.name).some(
    ({ qos, since, until }) => qos > 0 && since < message.position && until === Number.POSITIVE_INFINITY,
  );
}
