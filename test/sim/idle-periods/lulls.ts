/**
 * Adds idle periods ("lulls") to the end of a run. Some bugs show only in an idle cluster. In a busy one, new log
 * entries keep correcting the nodes' clocks, and elections make the nodes resend lost batches.
 *
 * In each idle period, clients connect to one process, and nothing is written for seconds or minutes. Then one fault is
 * injected. Some clients move to another process, and the others wait until their own has recovered.
 */

import type { Command } from "../../../src/state-machine/command.ts";
import { SimScheduler } from "../delays/sim-scheduler.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Mover } from "../order/mover.ts";
import { publishOf, type Writer } from "../order/writer.ts";
import { topicsMaxOf } from "../profile.ts";
import { JOBS as JOB_TOPICS } from "../retention/job-topics.ts";
import { breakClock } from "../time/bad-clock.ts";
import type { Chance } from "../world/chance.ts";
import { wrongClock } from "../world/sim-clock.ts";
import { Guest } from "./guest.ts";
import { type Stage, strike } from "./mishaps.ts";
import { SLEEP_MS_MAX, Sleepers } from "./sleepers.ts";
import { ADD_CONSUMER, CONSUMER, JOBS, Waiters } from "./waiters.ts";

/** After a fault, every process serves again within this time. */
const RECOVERY_MS = 15_000;
/** Once a process serves reads again, it must serve its waiting clients within this time. */
const SOON_MS = 3_000;
/** The ticks within which a partitioned process must disconnect its clients: 30 heartbeats of five ticks each, plus a margin. */
const SENT_AWAY_TICKS = 5 * 36;
const RETRY_MS = 100;
/** The share of `--max-topics` that the jobs' protected topics may take, so that the other clients' topics still fit. */
const PROTECTED_SHARE_MAX = 1 / 4;

export interface Cast {
  readonly movers: readonly Mover[];
  readonly writers: readonly Writer[];
}

export class Lulls {
  readonly #stage: Stage;
  readonly #setting: Setting;
  readonly #cast: Cast;
  readonly #serving = (): Life[] => [...this.#stage.group.serving(), ...this.#stage.edges.serving()];

  constructor(stage: Stage, cast: Cast) {
    this.#stage = stage;
    this.#setting = stage.setting;
    this.#cast = cast;
  }

  async play(): Promise<void> {
    const { world, profile, strokes, history } = this.#setting;
    if (profile.lulls.count === 0 || world.violation !== null) return;
    await this.#allServe();
    await this.#deleteProtectedJobs();
    for (let number = 1; number <= profile.lulls.count && world.violation === null; number += 1) {
      const luck = strokes.next("q");
      if (luck !== null) await this.#lull(`q${number}`, luck);
    }
    const { book, delays, presences } = history;
    const lacks = (): string | null => book.lacks ?? delays.lacks ?? presences.difference;
    const patienceMs = SLEEP_MS_MAX + RECOVERY_MS;
    if (!(await world.runUntil(world.nowMs + patienceMs, () => lacks() === null)))
      world.fail(`served: not within ${patienceMs} ms: ${lacks()}`);
  }

  /**
   * Deletes the jobs' topics that cannot be evicted, if they are many, as after a retention rule for `#`. The idle
   * periods need new topics, which a node rightly refuses while protected ones fill `--max-topics`.
   */
  async #deleteProtectedJobs(): Promise<void> {
    const { world, history, profile } = this.#setting;
    const kept = [...history.machine.topics.all()].filter(
      (topic) => topic.name.startsWith(JOB_TOPICS) && history.machine.evictableAmong([topic]).length === 0,
    );
    if (kept.length <= PROTECTED_SHARE_MAX * topicsMaxOf(profile)) return;
    for (const { name } of kept) {
      const [life] = this.#serving();
      if (life === undefined || world.violation !== null) return;
      await this.#commits(life, { kind: "delete-topic", topic: name }, RECOVERY_MS);
    }
  }

  async #lull(name: string, luck: Chance): Promise<void> {
    const setting = this.#setting;
    const { world, profile } = setting;
    const place = luck.pick(this.#serving());
    world.tell("lull", `${name} at ${place.id}`);
    this.#setClock(luck.of(0.6) ? place : luck.pick(this.#serving()), luck);
    await this.#commits(place, ADD_CONSUMER, RECOVERY_MS);
    await this.#endedConnectionsCount(`${name}last`, place, luck);
    const waiters = new Waiters(`${name}-job`, setting, place, luck);
    await waiters.arrive();
    const sleepers = new Sleepers(`${name}a`, setting, place, luck);
    await sleepers.arrive();
    for (const mover of this.#cast.movers) mover.connect(place);
    const quietMs = luck.pick(profile.lulls.quietMs) * luck.between(0.5, 1);
    await world.runUntil(world.nowMs + quietMs);
    world.counts["quiet seconds"] += Math.round(quietMs / 1_000);
    if (world.violation !== null) return;

    const mishap = luck.pick(profile.lulls.mishaps);
    const scheduler =
      mishap === "outage" && profile.hasDelays && profile.hasSchedules
        ? new SimScheduler(setting, this.#serving, name)
        : null;
    if (scheduler !== null) await this.#until("schedules are registered", scheduler.beforeOutage(place));
    const faultMs = strike(mishap, this.#stage, place, luck);
    sleepers.leave(this.#serving);
    // Send nothing if the fault restarts the process, because new log entries would correct its clock and so hide bugs.
    if (place.scope.alive) world.after(luck.around(2 * profile.tickMs), () => this.#stir(place, luck));
    await world.runUntil(world.nowMs + faultMs);
    const isCutOff = mishap.endsWith("cut") && setting.history.voters.size > 1;
    if (isCutOff && faultMs > SENT_AWAY_TICKS * profile.tickMs) waiters.haveLeft();
    if (place.scope.alive) await this.#writesResume(place);
    else await this.#firstClientsReturn(`${name}b`, place, luck);
    await this.#allServe();
    if (world.violation !== null) return;

    scheduler?.windUp();
    await this.#commits(luck.pick(this.#serving()), publishOf(JOBS, `${name}-job`), SOON_MS);
    await waiters.areServedWithin(SOON_MS);
    await this.#tidy(luck);
  }

  #setClock({ id }: Life, luck: Chance): void {
    const { group, edges } = this.#stage;
    if (luck.of(0.5)) for (const node of group.nodes) if (node.wallOffsetMs !== 0) node.setClock(0);
    const { world, history } = this.#setting;
    if (!history.time.canSpare(id)) return;
    const member = group.nodes.find((it) => it.id === id);
    if (member !== undefined) breakClock(world, history.time, member, luck);
    else edges.all.find((it) => it.id === id)?.setClock(wrongClock(luck));
  }

  /** Sends publishes and opens connections while the fault lasts. */
  #stir(place: Life, luck: Chance): void {
    for (const writer of this.#cast.writers) writer.write(place);
    for (const mover of this.#cast.movers) {
      if (luck.of(0.3)) mover.connect(place);
      else mover.publish();
    }
  }

  /** A client publishes and disconnects at once. Its message must be stored, even if it reconnects elsewhere before the commit. */
  async #endedConnectionsCount(clientId: string, place: Life, luck: Chance): Promise<void> {
    const { world, ledger } = this.#setting;
    const connect = {
      clientId,
      clean: luck.of(0.5),
      properties: { sessionExpiryInterval: luck.whole(0, 1) },
    };
    const guest = new Guest(world, luck, place, connect);
    if (!(await guest.hears("connack"))) return;
    // An overloaded node may refuse the message without the client noticing, so wait first.
    await this.#until("the other clients come to rest", () => !place.broker.writes.isBusy);
    guest.publish("keep/b", clientId, { qos: luck.pick([0, 1] as const), messageId: 1 });
    guest.connection.end(true);
    await world.runUntil(guest.connection.arrivesMs);
    const again = luck.of(0.5) ? new Guest(world, luck, luck.pick(this.#serving()), connect) : null;
    await this.#until(`the last words of ${clientId} are stored`, () => ledger.find(clientId) !== undefined);
    again?.connection.end(true);
  }

  async #writesResume(place: Life): Promise<void> {
    const { world } = this.#setting;
    let reads = false;
    const isServed = (): boolean => reads && place.broker.readiness().ready;
    const answered = (): void => {
      reads = true;
    };
    // A read that was sent during the fault may hang for a long time, so start each attempt without waiting for the previous one.
    for (let left = RECOVERY_MS / RETRY_MS; left > 0 && !isServed(); left -= 1) {
      place.cluster.readBarrier().then(answered, () => undefined);
      await world.runUntil(world.nowMs + RETRY_MS, isServed);
    }
    world.check(isServed(), () => `served: ${place.id} answers no read ${RECOVERY_MS} ms after the healing`);
    await this.#commits(place, { kind: "tick" }, SOON_MS);
  }

  /** Waits until the process has restarted, and immediately connects clients that start timers, such as expiries and delays. */
  async #firstClientsReturn(name: string, ended: Life, luck: Chance): Promise<void> {
    const { group, edges } = this.#stage;
    const successor = (): Life | null | undefined =>
      (group.nodes.find(({ id }) => id === ended.id) ?? { life: edges.all.at(-1) }).life;
    await this.#until(`${ended.id} is back`, () => successor()?.isServing === true);
    const place = successor();
    if (place?.isServing !== true) return;
    const sleepers = new Sleepers(name, this.#setting, place, luck);
    await sleepers.arrive();
    sleepers.leave(this.#serving);
  }

  async #tidy(luck: Chance): Promise<void> {
    const { movers, writers } = this.#cast;
    await this.#until("the clients that went elsewhere are served", () =>
      [...movers, ...writers].every(({ lacks }) => lacks === null),
    );
    const consumer = this.#setting.history.machine.consumers.byName(CONSUMER)?.number ?? 0;
    await this.#commits(luck.pick(this.#serving()), { kind: "delete-consumer", consumer }, SOON_MS);
  }

  async #allServe(): Promise<void> {
    const { group, edges } = this.#stage;
    const { history, profile } = this.#setting;
    const isReady = ({ broker, replica }: Life): boolean =>
      broker.readiness().ready &&
      broker.state.access.isClosed === profile.hasUsers &&
      replica.machine.appliedIndex === history.lastIndex;
    await this.#until(
      "every process serves",
      () =>
        group.members.every(({ isServing }) => isServing) &&
        edges.difference === null &&
        this.#serving().every(isReady),
    );
  }

  /** Submits a command, and retries if it is refused. An unknown outcome is left to the later checks. */
  async #commits(life: Life, command: Command, patienceMs: number): Promise<void> {
    const { world } = this.#setting;
    let isDone = false;
    const submit = (): void =>
      life.submit(command, (result) => {
        isDone = result.kind !== "failed" || (result.code === "outcome_unknown" && command.kind !== "tick");
        // An empty topic may be removed automatically just before its deletion.
        isDone ||=
          command.kind === "delete-topic" && result.kind === "failed" && result.code === "topic_not_found";
        if (isDone) return;
        world.tell("lull", `${command.kind} at ${life.id}: ${JSON.stringify(result)}`);
        world.after(RETRY_MS, submit, life.scope);
      });
    submit();
    await this.#until(`${life.id} is ready, and commits a ${command.kind}`, () => isDone, patienceMs);
  }

  async #until(what: string, isDone: () => boolean, patienceMs = RECOVERY_MS): Promise<void> {
    const { world } = this.#setting;
    if (!(await world.runUntil(world.nowMs + patienceMs, isDone)))
      world.fail(`served: not within ${patienceMs} ms: ${what}`);
  }
}
