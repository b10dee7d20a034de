/** A simulated operator who keeps looking at the groups' counts, their workers and their dead letters, at any process. */
import { JangadaError } from "../../../src/base/errors.ts";
import { messageAt } from "../../../src/services/find-message.ts";
import { traceShared } from "../../../src/services/trace/shared-trace.ts";
import { sourceFor } from "../../../src/services/trace/trace.ts";
import type { SharedGroupView } from "../../../src/state-machine/shared-subscriptions/group-view.ts";
import type { Life } from "../nodes/life.ts";
import { Crashed } from "../world/world.ts";
import { type Context, type GroupLog, NO_COUNTS, type Reading } from "./observations.ts";
import { filterOf, type GroupPlan, nameOf } from "./plan.ts";
import type { Worker } from "./worker.ts";

const LOOK_MS = 100;
const LETTERS = "$dead/$share/";

export class Operator {
  readonly #context: Context;
  readonly #workers: readonly Worker[];
  /** The dead letters up to this position have been read. */
  #readThrough = 0;

  constructor(context: Context, workers: readonly Worker[]) {
    this.#context = context;
    this.#workers = workers;
  }

  get hasReadAllLetters(): boolean {
    const { facts } = this.#context.setting.ledger;
    return facts.slice(this.#readThrough).every(({ topic }) => !topic.startsWith(LETTERS));
  }

  start(): void {
    this.#context.setting.world.after(LOOK_MS, () => {
      void this.#ask((life) => this.#look(life));
      this.start();
    });
  }

  /** Returns the state that a trace gives for the reading in the group, or `null` if the process could not answer. */
  trace({ id, topic }: Reading, group: GroupPlan): Promise<string | null> {
    return this.#ask(async (life) => {
      await life.cluster.readBarrier();
      const message = await messageAt(life.broker, this.#context.setting.ledger.find(id)!.position, topic);
      if (message === undefined) return "removed";
      const source = await sourceFor(life.broker, message, () => life.cluster.readBarrier());
      const view = viewOf(life, group);
      return view === undefined ? "no group" : traceShared(source, message, view).state;
    });
  }

  async #ask<Answer>(question: (life: Life) => Promise<Answer>): Promise<Answer | null> {
    const { setting, door } = this.#context;
    const life = door();
    if (life === null) return null;
    try {
      return await question(life);
    } catch (error) {
      const isRefusal = error instanceof JangadaError && error.code !== "internal";
      const isExplained = isRefusal || error instanceof Crashed || !life.isServing || life.explains(error);
      setting.world.check(isExplained, () => `groups: a look at ${life.id} fails: ${String(error)}`);
      return null;
    }
  }

  /** The read is linearizable, so it shows a state that is no older than its beginning. */
  async #look(life: Life): Promise<void> {
    const { setting, seen } = this.#context;
    const begunMs = setting.world.nowMs;
    const before = new Map([...seen.groups.values()].map((log) => [log, log.counts]));
    await life.cluster.readBarrier();
    if (!life.scope.alive) return;
    for (const [log, { dropped }] of before) {
      const view = viewOf(life, log.plan);
      const counts = view === undefined ? NO_COUNTS : countsOf(view);
      setting.world.check(
        counts.dropped >= dropped,
        () => `groups, rule 6: ${nameOf(log.plan)} shows ${counts.dropped} dropped, after ${dropped}`,
      );
      if (begunMs > log.countedMs) Object.assign(log, { counts, countedMs: begunMs });
      if (view !== undefined) this.#noteConnections(view, begunMs);
    }
    await this.#readLetters(life);
  }

  #noteConnections(view: SharedGroupView, begunMs: number): void {
    for (const { session, isSubscribed } of view.members.all()) {
      const connection = this.#workers.find(({ plan }) => plan.name === session.clientId)?.connection;
      if (connection && connection.acceptedMs < begunMs && isSubscribed && session.owner !== null)
        connection.liveUntilMs = Math.max(connection.liveUntilMs, begunMs);
    }
  }

  async #readLetters(life: Life): Promise<void> {
    const { world, ledger, history } = this.#context.setting;
    while (this.#readThrough < Math.min(life.broker.head, ledger.head)) {
      const { position, topic } = ledger.at(this.#readThrough + 1)!;
      if (topic.startsWith(LETTERS)) {
        const letter =
          (await messageAt(life.broker, position, topic)) ?? history.losses.letters.handled.get(position);
        // Another look may have read it meanwhile.
        if (!life.scope.alive || this.#readThrough >= position) return;
        if (letter === undefined) world.fail(`groups: the dead letter at ${position} is gone`);
        else this.#noteLetter(topic, Buffer.from(letter.payload).toString());
      }
      this.#readThrough = position;
    }
  }

  #noteLetter(topic: string, id: string): void {
    const { setting, seen } = this.#context;
    const { world } = setting;
    const reading = seen.readings.get(id);
    const logs = [...seen.groups.values()];
    const isOwner = (log: GroupLog): boolean =>
      reading !== undefined && log.covers(reading) && topic.startsWith(`${LETTERS}${log.plan.share}/`);
    const owner = logs.find(isOwner);
    if (reading === undefined || owner === undefined) {
      world.fail(`groups: ${topic} has the dead letter ${id}, which is not a message of that group`);
      return;
    }
    world.tell("op", `sees the dead letter ${id} in ${topic}`);
    world.counts["dead letters"] += 1;
    world.check(
      logs.every((log) => log === owner || log.letters.every((letter) => letter.topic !== topic)),
      () => `groups: ${topic} has the dead letters of two groups`,
    );
    owner.letters.push({ reading, topic, seenMs: world.nowMs });
    owner.finished.add(reading);
  }
}

export function viewOf(life: Life, plan: GroupPlan): SharedGroupView | undefined {
  return [...life.broker.state.shares.byNumber.values()].find(
    ({ share, filter }) => share === plan.share && filter === filterOf(plan),
  );
}

function countsOf(view: SharedGroupView): GroupLog["counts"] {
  const inFlight = [...view.members.all()].reduce((sum, { count }) => sum + count, 0);
  return {
    inFlight,
    dropped: Object.values(view.outcomes.dropped).reduce((sum, count) => sum + count),
    unfinished: inFlight + view.waiting + (view.outcomes.dead?.dying.size ?? 0),
  };
}
