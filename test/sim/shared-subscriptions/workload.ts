import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { Administrator, CREATE_USERS } from "./administrator.ts";
import { putGroup, steerLetters, TIMEOUT_MS } from "./commands.ts";
import { type GroupLog, Observations } from "./observations.ts";
import { linked, nameOf, planOf } from "./plan.ts";
import { SCENARIO_STEPS } from "./scenarios.ts";
import { isTrickle, Stage, TRICKLE } from "./stage.ts";

export class GroupWorkload {
  readonly #stage: Stage;
  readonly #administrator: Administrator;
  readonly #chance: Chance;
  #hasBegun = false;

  /** `nodes` returns the processes that currently accept clients. */
  constructor(setting: Setting, nodes: () => readonly Life[]) {
    const { world, profile } = setting;
    const drawn = planOf(world.chance.stream("group plan"));
    const plan = linked({ ...drawn, ...profile.groups });
    const doors = world.chance.stream("group doors");
    const door = (): Life | null => (nodes().length === 0 ? null : doors.pick(nodes()));
    const context = { setting, plan, seen: new Observations(), door };
    this.#chance = world.chance.stream("group troubles");
    this.#stage = new Stage(context);
    this.#administrator = new Administrator(context);
    world.tell("world", JSON.stringify(plan));
    this.#setUp();
  }

  /** Closes the connections to a dead process. */
  lost(life: Life): void {
    for (const worker of this.#stage.workers) worker.lost(life);
  }

  /** Checks the groups once the cluster has recovered, and runs the scenarios. */
  async finish(): Promise<void> {
    const stage = this.#stage;
    const { plan, seen } = stage.context;
    for (const worker of stage.workers) Object.assign(worker, { isFailing: false, isStuck: false });
    await stage.until(() => (this.#hasBegun ? null : "liveness: the groups cannot be set up"));
    await this.#finishesWhatIsReadable();
    await stage.until(() => {
      const changes = this.#administrator.repairs;
      if (changes.length === 0) return null;
      stage.context.door()?.submit({ kind: "change-access", changes }, () => undefined);
      return "liveness: the permissions cannot be restored";
    });
    await stage.settle();
    for (const scenario of plan.scenarios) {
      stage.world.tell("world", `scenario: ${scenario}`);
      await SCENARIO_STEPS[scenario](stage, seen.of(plan.groups[0]));
      await stage.settle();
    }
  }

  /** Checks the groups again, after all nodes have restarted. */
  async recheck(): Promise<void> {
    await this.#stage.settle();
  }

  /** Creates the users and the orders, and starts the workers. The troubles begin once the groups exist. */
  #setUp(): void {
    const stage = this.#stage;
    const { plan, setting } = stage.context;
    let left = 1;
    const done = (): void => {
      left -= 1;
      if (left > 0) return;
      for (const part of [...stage.workers, stage.operator]) part.start();
      this.#begin();
    };
    for (const { share: name, levels } of plan.groups) {
      if (levels === null) continue;
      left += 1;
      stage.insist({ kind: "set-share", name, order: "topic", levels }, done);
    }
    for (const log of stage.logs.filter(({ plan }) => plan.keptBy === "operator"))
      stage.insist(putGroup(log.plan, null), () => Object.assign(log, { isKept: true }));
    stage.insist(
      { kind: "change-access", changes: CREATE_USERS },
      done,
      () => setting.history.book.access.version > 0,
    );
  }

  #begin(): void {
    const stage = this.#stage;
    if (stage.logs.some(({ plan, isKept }) => plan.keptBy !== null && !isKept)) {
      stage.world.after(20, () => this.#begin());
      return;
    }
    this.#hasBegun = true;
    stage.devices.start();
    this.#administrator.start();
    this.#steer();
    this.#trouble();
  }

  /** Now and then redrives a group's dead letters, or moves it back to a message that it has finished. */
  #steer(): void {
    const { world, context, logs } = this.#stage;
    const { troubles } = context.plan;
    const chance = this.#chance;
    world.after(chance.around(700), () => {
      if (world.isCalm) return;
      this.#steer();
      const log = chance.pick(logs);
      const life = context.door();
      if (life === null) return;
      const redrive = steerLetters(life, log.plan, "redrive");
      if (troubles.includes("redrives") && redrive !== null && log.letters.length > 0) {
        world.tell("op", `redrives ${nameOf(log.plan)}`);
        log.redrivesMs.push(world.nowMs);
        life.submit(redrive, () => undefined);
      }
      if (!troubles.includes("seeks") || log.plan.keptBy === null || chance.of(0.5)) return;
      const { ledger } = context.setting;
      const positions = this.#stage
        .rulesOf(log)
        .unfinished()
        .map(({ id }) => ledger.find(id)!.position - 1);
      const after = Math.max(0, Math.min(ledger.head, ...positions) - chance.pick([0, 5, 50]));
      world.tell("op", `moves ${nameOf(log.plan)} back to after ${after}`);
      log.isRewound = true;
      life.submit(putGroup(log.plan, { after, messages: chance.pick([0, 10, 500]) }), () => undefined);
    });
  }

  /** Now and then makes all workers or one of them fail for a while, takes them offline, or lets one hang. */
  #trouble(): void {
    const { world, workers, context } = this.#stage;
    const chance = this.#chance;
    world.after(chance.around(700), () => {
      const trouble = chance.pick(["outages", "broken worker", "absences", "hangs"] as const);
      if (world.isCalm) return;
      if (!context.plan.troubles.includes(trouble)) return this.#trouble();
      const ms = chance.between(300, 3_000) + (trouble === "hangs" ? TIMEOUT_MS / 2 : 0);
      const hit = trouble === "broken worker" || trouble === "hangs" ? [chance.pick(workers)] : [...workers];
      world.tell("world", `${trouble} for ${Math.round(ms)} ms`);
      for (const worker of hit)
        if (trouble === "absences") worker.leave("goes offline", ms);
        else if (trouble === "hangs") worker.isStuck = true;
        else worker.isFailing = true;
      // A cluster that has not adopted the version with timeouts refuses this.
      for (const { plan } of trouble === "hangs" ? this.#stage.logs : [])
        if (plan.keptBy === "operator")
          context.door()?.submit({ ...putGroup(plan, null), timeoutMs: TIMEOUT_MS }, () => undefined);
      world.after(ms, () => {
        for (const worker of hit) Object.assign(worker, { isFailing: false, isStuck: false });
        this.#trouble();
      });
    });
  }

  /** Checks rule 3 under the permissions that the fault phase has left: what some worker may read is not held up. */
  async #finishesWhatIsReadable(): Promise<void> {
    const stage = this.#stage;
    const { plan, setting } = stage.context;
    const { access } = setting.history.book;
    if (this.#administrator.repairs.length === 0) return;
    const isReadable = (log: GroupLog, topic: string): boolean =>
      stage.workers.some(
        (it) => it.isSubscribedTo(log.plan) && access.permitsAt(access.version, it.plan.user, "read", topic),
      );
    // Poison is set aside only while other messages succeed. Without such traffic it may hold up its own key.
    const isExcused = (log: GroupLog): boolean =>
      plan.troubles.includes("poison") && !isReadable(log, `${log.plan.root}/${TRICKLE}/a`);
    // A QoS 2 message may go to no other worker, so it and its key wait while its own worker may not read it.
    const mayBeReserved = (log: GroupLog, topic: string): boolean =>
      log.workers.some(
        (it) => it.qos === 2 && it.isPersistent && !access.permitsAt(access.version, it.user, "read", topic),
      );
    const isDue = (log: GroupLog, topic: string): boolean =>
      !isTrickle(topic) && isReadable(log, topic) && !isExcused(log) && !mayBeReserved(log, topic);
    stage.isTrickling = true;
    await stage.until(() => stage.lacks("rule 3", isDue));
  }
}
